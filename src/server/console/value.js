// The view of one key: its value in several forms, and its versions.

/** The most bytes of a value that are shown. */
const SHOWN_BYTES_MAX = 128 << 10;

/** The largest value that can be edited here, in bytes. */
const EDITED_BYTES_MAX = 1 << 20;

/** The pause between two updates of a key that changes all the time, in milliseconds. */
const UPDATE_PAUSE_MS = 250;

/** The key that is shown, or null. */
let opened = null;

/** Returns the parsed JSON object or list, or undefined if the text is neither. */
function parseJson(text) {
  if (!/^\s*[{[]/.test(text ?? "")) return undefined;
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Indents valid JSON. It keeps the text of numbers, which may have more digits than the browser can represent. */
function indentJson(text) {
  const tokens = text.match(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g);
  let depth = 0;
  const line = () => `\n${"  ".repeat(depth)}`;
  const format = (token, at) => {
    if ("{[".includes(token)) {
      if ("}]".includes(tokens[at + 1])) return token;
      depth += 1;
      return token + line();
    }
    if ("}]".includes(token)) {
      if ("{[".includes(tokens[at - 1])) return token;
      depth -= 1;
      return line() + token;
    }
    return token === "," ? token + line() : token === ":" ? ": " : token;
  };
  return tokens.map(format).join("");
}

/** Formats bytes as lines of offset, hexadecimal digits and printable characters. */
function dumpHex(bytes) {
  const width = matchMedia("(max-width: 600px)").matches ? 8 : 16;
  const lines = [];
  for (let at = 0; at < bytes.length; at += width) {
    const part = Array.from(bytes.subarray(at, at + width));
    const printable = part.map((byte) => (byte < 32 || byte > 126 ? "·" : String.fromCharCode(byte)));
    lines.push(`${at.toString(16).padStart(6, "0")}  ${part.map(hexByte).join(" ").padEnd(3 * width)} ${printable.join("")}`);
  }
  return lines.join("\n");
}

/** Returns the indented text of a value if it is JSON and small enough to be shown, else undefined. */
function jsonOf(value) {
  const text = value.length <= SHOWN_BYTES_MAX ? toText(value) : null;
  return parseJson(text) === undefined ? undefined : indentJson(text);
}

/**
 * Returns the forms in which a value can be shown, the most readable one first. `before` is the previous value, or null if it is
 * not known.
 */
function formsOf(value, before) {
  const text = toText(value);
  const json = jsonOf(value);
  const lines = (bytes) => (bytes.length <= SHOWN_BYTES_MAX ? jsonOf(bytes) ?? toText(bytes) : null) ?? dumpHex(bytes.subarray(0, SHOWN_BYTES_MAX));
  const forms = {
    JSON: json && (() => json),
    Text: text !== null && (() => text.slice(0, SHOWN_BYTES_MAX)),
    Hex: () => dumpHex(value.subarray(0, SHOWN_BYTES_MAX)),
    Changes: before && (() => diffView(lines(before), lines(value))),
  };
  return Object.entries(forms).filter(([, format]) => format);
}

/** Opens a key; null closes the view. */
async function openKey(key) {
  opened?.closing.abort();
  opened = null;
  const detail = byId("detail");
  detail.replaceChildren();
  byId("keys").classList.toggle("open", key !== null);
  if (key === null) {
    detail.append(h("p", { class: "empty" }, "Select a key to see its value and its history."));
    return;
  }
  const parts = { head: h("div", {}), value: h("div", { class: "value" }), versions: h("div", { class: "versions" }) };
  const view = { key, history: new KeyHistory(key), closing: new AbortController(), parts, selected: null, form: null, isLive: false };
  opened = view;
  detail.append(...Object.values(parts));
  show(parts.head, keyHead(view, []));
  try {
    await view.history.open();
    showKey(view);
    await view.history.extend(false);
  } catch (error) {
    if (opened === view) show(parts.value, notice("bad", error.message));
    return;
  }
  showKey(view);
  const update = () => {
    view.timer ??= setTimeout(() => (view.timer = null, showKey(view)), UPDATE_PAUSE_MS);
  };
  const isLost = await view.history.follow(view.closing.signal, update, (isLive) => {
    view.isLive = isLive;
    showKey(view);
  });
  if (isLost && opened === view) openKey(key);
}

/** Shows a key, unless another one was opened meanwhile. */
function showKey(view) {
  if (opened !== view) return;
  const { history, parts } = view;
  const present = history.versions[0]?.value ? history.versions[0] : null;
  const version = view.selected ?? history.versions[0] ?? null;
  show(parts.head, keyHead(view, keyActions(view, present)), version?.value && keyFacts(version));
  const shown = `${version?.revision} ${previousOf(view, version)?.revision} ${view.form}`;
  if (view.shown !== shown) show(parts.value, valueOf(view, version, present));
  view.shown = shown;
  show(parts.versions, versionList(view, version));
}

/** Returns the version before another one, if it was read already. */
function previousOf(view, version) {
  const { versions } = view.history;
  return version && versions[versions.indexOf(version) + 1];
}

function keyHead(view, actions) {
  const back = h("button", { type: "button", class: "back", "data-focus": "back", click: () => selectKey(null) }, "‹ Keys");
  return h("div", { class: "heading" }, back, h("code", { class: "key" }, formatKey(view.key)), h("span", { class: "buttons" }, actions));
}

function keyActions(view, present) {
  const edit = async () => (await editKey(view.key, present)) && toast("Saved");
  const remove = async () => (await deleteKey(view.key, present)) && toast("Deleted");
  if (!present) return h("button", { type: "button", "data-focus": "edit", click: edit }, "Create…");
  const isLarge = present.value.length > EDITED_BYTES_MAX;
  const title = isLarge ? "This value is too large to edit it here" : null;
  return [
    h("button", { type: "button", "data-focus": "edit", disabled: isLarge, title, click: edit }, "Edit…"),
    h("button", { type: "button", "data-focus": "delete", class: "danger", click: remove }, "Delete…"),
  ];
}

function keyFacts(version) {
  const facts = [
    ["Revision", version.revision],
    ["Version", version.version],
    ["Created at", version.created],
    ["Size", formatBytes(version.value.length)],
    version.lease !== "0" && ["Deleted with lease", leaseName(version.lease)],
  ];
  return h("dl", { class: "facts" }, facts.filter(isPresent).map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));
}

function valueOf(view, version, present) {
  if (!version) return notice("info", "This key does not exist.");
  const restore = async () => (await editKey(view.key, present, version.value)) && (view.selected = null, showKey(view), toast("Restored"));
  const isOld = version !== view.history.versions[0];
  const latest = () => (view.selected = null, showKey(view));
  const old = isOld && notice("info", `This is the key at revision ${version.revision}. `,
    h("button", { type: "button", click: latest }, "Show the present state"),
    version.value && version.value.length <= EDITED_BYTES_MAX && h("button", { type: "button", click: restore }, "Restore…"));
  if (version.value === null) return [old, notice("info", `The key was deleted at revision ${version.revision}.`)];
  const forms = formsOf(version.value, previousOf(view, version)?.value);
  const [name, format] = forms.find(([name]) => name === view.form) ?? forms[0];
  const tabs = forms.map(([form]) =>
    h("button", { type: "button", "aria-pressed": String(form === name), "data-focus": form, click: () => (view.form = form, showKey(view)) }, form));
  const download = h("button", { type: "button", click: () => saveFile(view.key, version.value) }, "Download");
  const isCut = version.value.length > SHOWN_BYTES_MAX;
  return [
    old,
    h("div", { class: "tools" }, h("span", { class: "tabs" }, tabs), download),
    h("pre", { tabindex: 0 }, version.value.length === 0 ? h("span", { class: "quiet" }, "The value is empty.") : format()),
    isCut && notice("info", `These are the first ${formatBytes(SHOWN_BYTES_MAX)} of ${formatBytes(version.value.length)}.`),
  ];
}

function saveFile(key, value) {
  const url = URL.createObjectURL(new Blob([value]));
  h("a", { href: url, download: formatKey(key).replace(/[^\w.-]+/g, "_") }).click();
  setTimeout(() => URL.revokeObjectURL(url), 1000);
}

function versionList(view, shown) {
  const { history, isLive } = view;
  const select = (version) => {
    view.selected = version === history.versions[0] ? null : version;
    showKey(view);
  };
  const rows = history.versions.map((version) => {
    const text = version.value === null ? "deleted" : `version ${version.version} · ${formatBytes(version.value.length)}`;
    const preview = version.value && formatKey(version.value.subarray(0, 80));
    const properties = { type: "button", "aria-pressed": String(version === shown), "data-focus": `revision-${version.revision}` };
    return h("li", {}, h("button", { ...properties, click: () => select(version) }, h("b", {}, version.revision), h("span", {}, text), h("code", {}, preview)));
  });
  const older = async (event) => {
    event.target.disabled = true;
    await history.extend(true).catch((error) => toast(error.message));
    showKey(view);
  };
  const state = h("span", { class: `live ${isLive ? "on" : ""}` }, isLive ? "live" : "not connected");
  return [
    h("div", { class: "heading" }, h("h3", {}, "History"), state),
    h("ol", {}, rows),
    history.end ? h("p", { class: "quiet" }, history.end) : h("button", { type: "button", "data-focus": "older", click: older }, "Show older versions"),
  ];
}
