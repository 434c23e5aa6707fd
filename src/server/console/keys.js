// The list of the keys and folders with a prefix, in pages.

/** The pause after a keystroke until the list follows, in milliseconds. */
const TYPING_PAUSE_MS = 250;

/**
 * The pages that were read of the present prefix: the key with which each begins, and the number of entries on each but the
 * last one, which is shown. `revisions` are those of its keys by name, or null if it was not read successfully.
 */
const listing = { prefix: null, starts: [], counts: [], key: null, revisions: null };

/** Shows the keys with a prefix, and one of them unless `key` is null. */
function showKeys(prefix, key) {
  const box = byId("browser");
  if (listing.prefix === null) box.append(keyTools(), h("div", { id: "list" }));
  const isOther = listing.prefix === null || !isSame(listing.prefix, prefix);
  const isOtherKey = !opened || key === null || !isSame(opened.key, key);
  listing.key = key;
  if (isOther) {
    const input = byId("prefix");
    if (document.activeElement !== input) input.value = formatKey(prefix);
    listing.prefix = prefix;
    listing.starts = [prefix.length === 0 ? Uint8Array.of(0) : prefix];
    listing.counts = [];
    readPage();
  } else {
    markSelected();
  }
  if (isOtherKey) openKey(key);
}

function keyTools() {
  const input = () => {
    clearTimeout(keyTools.timer);
    keyTools.timer = setTimeout(() => visit(parseKey(byId("prefix").value), null, true), TYPING_PAUSE_MS);
  };
  const create = async () => {
    const key = await editKey(null, null);
    if (!key) return;
    toast("Saved");
    await readPage();
    const isListed = isSame(listing.prefix, key.subarray(0, listing.prefix.length));
    visit(isListed ? listing.prefix : new Uint8Array(), key);
  };
  const prefix = { id: "prefix", type: "search", placeholder: "All keys", spellcheck: "false", autocapitalize: "off", autocomplete: "off" };
  return h("div", { class: "tools" },
    h("label", { class: "prefix" }, h("span", {}, "Prefix"), h("input", { ...prefix, input })),
    h("button", { type: "button", class: "primary", click: create }, "New key…"));
}

/** Reads the present page. */
async function readPage() {
  const { prefix, starts } = listing;
  const start = starts.at(-1);
  const isShown = () => listing.prefix === prefix && listing.starts.at(-1) === start;
  listing.revisions = null;
  try {
    const page = await requestPage(prefix, start);
    if (isShown()) showPage(page);
  } catch (error) {
    const content = await explainFailure(error);
    if (isShown()) show(byId("list"), content);
  }
}

/** Returns what to show instead of keys that cannot be read. */
async function explainFailure(error) {
  if (error.isDenied) {
    return [notice("info", "Your user may not read all these keys."), await readablePlaces().catch(() => [])];
  }
  return notice("bad", error.message, error.needsLogin && h("button", { type: "button", click: readPage }, "Log in"));
}

/** Returns links to the prefixes and keys that the user may read. */
async function readablePlaces() {
  const { roles = [] } = await call("auth/user/get", { name: session.name });
  const found = await Promise.all(roles.map((role) => call("auth/role/get", { role })));
  const readable = found.flatMap(({ perm = [] }) => perm).filter(({ permType = "READ" }) => permType !== "WRITE");
  const links = readable.map(({ key, range_end: end }) => {
    const start = fromBase64(key);
    const isPrefix = end && isSame(fromBase64(end), endOf(start));
    if (end && !isPrefix) return null;
    const address = isPrefix ? addressOf(start, null) : addressOf(start, start);
    return h("li", {}, h("a", { href: address }, h("code", {}, formatKey(start)), h("small", {}, isPrefix ? "prefix" : "key")));
  });
  return h("ol", { class: "keys" }, links);
}

/** Reads the present page again if it is visible, and marks the keys that have changed. */
async function followPage() {
  const { prefix, starts, revisions } = listing;
  const start = starts.at(-1);
  if (byId("keys").hidden || !revisions) return;
  const result = await requestPage(prefix, start).catch((error) => ({ error }));
  if (listing.revisions !== revisions || listing.starts.at(-1) !== start) return;
  if (!result.error) return showPage(result, revisions);
  // After other failures the page stays as it is: the state of the cluster, in the bar, says why.
  if (!result.error.needsLogin && !result.error.isDenied) return;
  listing.revisions = null;
  show(byId("list"), await explainFailure(result.error));
}

/** Shows a page. `before` are the revisions of its keys when it was last read. */
function showPage({ keys, more }, before = null) {
  const revisions = new Map(keys.map(({ key, mod_revision: revision }) => [formatKey(key), revision]));
  const isChanged = (name) => before !== null && (!before.has(name) || before.get(name) !== revisions.get(name));
  listing.revisions = revisions;
  if (before?.size === revisions.size && ![...revisions.keys()].some(isChanged)) return;
  show(byId("list"), breadcrumbs(listing.prefix), keyList(keys, more, isChanged));
}

function keyList(keys, hasMore, isChanged) {
  const { prefix, starts, counts } = listing;
  const turn = (change) => () => {
    change();
    readPage().then(() => byId("browser").scrollIntoView({ block: "nearest" }));
  };
  const next = turn(() => (starts.push(keyAfter(keys.at(-1))), counts.push(keys.length)));
  const back = turn(() => (starts.pop(), counts.pop()));
  if (keys.length === 0 && starts.length === 1) {
    return h("p", { class: "empty" }, prefix.length === 0 ? "The store is empty." : "No key has this prefix.");
  }
  const first = counts.reduce((total, count) => total + count, 0);
  const rows = keys.map(({ key, mod_revision: revision, isFolder }) => {
    const name = formatKey(key);
    if (isFolder) {
      const link = { href: addressOf(key, null), class: "folder", "data-focus": `folder-${name}` };
      return h("li", {}, h("a", link, h("code", {}, name), h("small", {}, "folder")));
    }
    const isSelected = listing.key && isSame(listing.key, key);
    const link = {
      href: addressOf(prefix, key),
      class: isChanged(name) && "changed",
      "data-key": name,
      "data-focus": `key-${name}`,
      "aria-current": isSelected && "true",
    };
    return h("li", {}, h("a", link, h("code", {}, name), h("small", { title: "Revision of the last change" }, revision)));
  });
  return [
    h("ol", { class: "keys" }, rows),
    h("div", { class: "pages" },
      h("button", { type: "button", "data-focus": "back", disabled: starts.length === 1, click: back }, "Previous"),
      h("span", { class: "quiet" }, `${formatCount(first + 1)} – ${formatCount(first + keys.length)}`),
      h("button", { type: "button", "data-focus": "next", disabled: !hasMore, click: next }, "Next")),
  ];
}

function markSelected() {
  const name = listing.key && formatKey(listing.key);
  for (const link of byId("list").querySelectorAll("a")) {
    if (link.dataset.key === name) link.setAttribute("aria-current", "true");
    else link.removeAttribute("aria-current");
  }
}

/** Returns the address of a list of keys, with one of them opened unless `key` is null. */
function addressOf(prefix, key) {
  const query = new URLSearchParams();
  if (prefix.length > 0) query.set("prefix", formatKey(prefix));
  if (key) query.set("key", formatKey(key));
  return query.size > 0 ? `#keys?${query}` : "#keys";
}

function visit(prefix, key, replaces = false) {
  const address = addressOf(prefix, key);
  if (replaces) history.replaceState(null, "", address);
  else history.pushState(null, "", address);
  navigate();
}

const selectKey = (key) => visit(listing.prefix, key);
