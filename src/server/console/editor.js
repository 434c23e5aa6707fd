// Writes of a key. Each compares the revision that the user has seen.

/**
 * Executes `operation` if the key is still at `revision`, or does not exist if that is null. Returns null, or the present
 * version if it differs (undefined if the key does not exist).
 */
async function writeIf(key, revision, operation) {
  const target = revision === null ? { target: "VERSION", version: "0" } : { target: "MOD", mod_revision: revision };
  const present = { request_range: { key } };
  const compare = [{ key, result: "EQUAL", ...target }];
  try {
    const response = await call("kv/txn", { compare, success: [operation], failure: [present] });
    if (response.succeeded) return null;
    const found = response.responses[0].response_range.kvs;
    return found ? toVersion(found[0]) : undefined;
  } catch (error) {
    if (error.isUncertain) error.message += " The outcome is unknown. It is safe to try again: nothing is written twice.";
    throw error;
  }
}

/** Returns the text of a value as it is edited, and the function that parses it. */
function editable(value) {
  const text = toText(value);
  // A text area turns every line end into LF.
  if (text !== null && !text.includes("\r")) return { text, parse: toUtf8, hint: "UTF-8 text" };
  if (text !== null && !/[\r\n]/.test(text.replaceAll("\r\n", ""))) {
    return { text, parse: (edited) => toUtf8(edited.replaceAll("\n", "\r\n")), hint: "UTF-8 text; lines end with CR LF" };
  }
  const parse = (text) => {
    const digits = text.replace(/\s/g, "");
    if (!/^([0-9a-fA-F]{2})*$/.test(digits)) throw new Error("The value must consist of pairs of hexadecimal digits.");
    return Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
  };
  const reason = text === null ? "is not text" : "has line ends that a text field would change";
  return { text: Array.from(value, hexByte).join(" "), parse, hint: `Hexadecimal, because the value ${reason}` };
}

/**
 * Opens the editor of a key. `version` is the present version, or null for a key that does not exist; `proposed` is the value to
 * begin with. Returns the key if it was saved, or null.
 */
async function editKey(key, version, proposed = version?.value ?? new Uint8Array()) {
  let expected = version?.revision ?? null;
  const { text, parse, hint } = editable(proposed);
  const isNew = key === null;
  const name = h("input", { autofocus: isNew, spellcheck: "false", autocomplete: "off", autocapitalize: "off" });
  const value = h("textarea", { rows: 14, spellcheck: "false", autofocus: !isNew });
  value.value = text;
  const note = h("div", {});
  const wasJson = parseJson(text) !== undefined;
  const input = () => {
    const isBroken = wasJson && parseJson(value.value) === undefined;
    note.replaceChildren(...(isBroken ? [notice("warn", "The value was JSON, and is not any more.")] : []));
  };
  value.addEventListener("input", input);
  const run = async () => {
    const target = isNew ? parseKey(name.value) : key;
    const bytes = parse(value.value);
    // A put without this would detach the key from its lease, so that it would never expire.
    const keepLease = expected === null ? {} : { ignore_lease: true };
    const put = { request_put: { key: toBase64(target), value: toBase64(bytes), ...keepLease } };
    const found = await writeIf(toBase64(target), expected, put);
    if (found === null || (found && isSame(found.value, bytes))) return target;
    if (found && isNew && expected === null) throw new Error("The key exists already. Open it to change it.");
    expected = found?.revision ?? null;
    throw new Error(
      found
        ? `The key has changed meanwhile. At revision ${found.revision} its value is ${excerpt(found.value)}. Save again to replace it.`
        : "The key was deleted meanwhile. Save again to create it.",
    );
  };
  const title = isNew ? "New key" : version ? "Edit" : "Create";
  const content = [
    isNew ? field("Key", name) : h("code", { class: "key" }, formatKey(key)),
    field("Value", value, hint),
    note,
  ];
  return openDialog({ title, content, action: "Save", run, isReady: () => !isNew || name.value !== "" });
}

/** Returns the beginning of a value in quotes. */
function excerpt(value) {
  const text = formatKey(value.subarray(0, 60));
  return `“${text}${value.length > 60 ? "…" : ""}”`;
}

/** Deletes a key after a confirmation. Returns true if it was deleted. */
function deleteKey(key, version) {
  let expected = version.revision;
  const run = async () => {
    const found = await writeIf(toBase64(key), expected, { request_delete_range: { key: toBase64(key) } });
    if (!found) return;
    expected = found.revision;
    throw new Error(`The key has changed meanwhile: it is at revision ${found.revision}. Delete again to delete that version.`);
  };
  const content = [
    h("code", { class: "key" }, formatKey(key)),
    h("p", {}, "Its history stays readable until it is compacted, so you can restore the value here for some time."),
  ];
  return openDialog({ title: "Delete this key?", content, action: "Delete", run, isDangerous: true });
}
