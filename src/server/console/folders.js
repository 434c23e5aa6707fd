// Keys as folders: those that continue the prefix in the same way up to a slash are one entry of the list.

const KEYS_PER_PAGE = 100;

/** The most requests for one page. Each large folder takes one, which skips the rest of its keys. */
const REQUESTS_PER_PAGE = 20;

const SLASH = 47;

/** Returns the first key after all keys with a prefix. */
function endOf(prefix) {
  const last = prefix.findLastIndex((byte) => byte < 255);
  if (last < 0) return Uint8Array.of(0);
  const end = prefix.slice(0, last + 1);
  end[last] += 1;
  return end;
}

/** Returns the first key after an entry. */
const keyAfter = ({ key, isFolder }) => (isFolder ? endOf(key) : Uint8Array.from([...key, 0]));

/** Reads the entries of a prefix from the key `start` on. */
async function requestPage(prefix, start) {
  // The number of all keys would take as long as reading them.
  const headers = { "grpc-metadata-sisyphus-skip-count": "1" };
  const entries = [];
  for (let requests = 1; ; requests++) {
    const key = toBase64(entries.length > 0 ? keyAfter(entries.at(-1)) : start);
    const query = { key, range_end: toBase64(endOf(prefix)), limit: KEYS_PER_PAGE, keys_only: true };
    const { kvs = [], more = false } = await readRange(query, headers);
    entries.push(...toEntries(prefix, kvs, more));
    if (!more || entries.length >= KEYS_PER_PAGE || requests === REQUESTS_PER_PAGE) {
      return { keys: entries.slice(0, KEYS_PER_PAGE), more: more || entries.length > KEYS_PER_PAGE };
    }
  }
}

/** Joins keys to folders. A folder with a single key is shown as that key. */
function toEntries(prefix, kvs, hasMore) {
  const keys = kvs.map((kv) => ({ ...kv, key: fromBase64(kv.key) }));
  const folderOf = ({ key }) => key.subarray(0, key.indexOf(SLASH, prefix.length) + 1);
  const groups = Map.groupBy(keys, (entry) => (folderOf(entry).length > 0 ? toBase64(folderOf(entry)) : entry));
  return Array.from(groups.values(), (group) => {
    const folder = folderOf(group[0]);
    const mayContinue = hasMore && group.at(-1) === keys.at(-1);
    return folder.length > 0 && (group.length > 1 || mayContinue) ? { key: folder, isFolder: true } : group[0];
  });
}

/** Returns links to the folders above a prefix. */
function breadcrumbs(prefix) {
  if (prefix.length === 0) return null;
  const ends = [...prefix.keys()].filter((at) => prefix[at] === SLASH).map((at) => at + 1);
  const link = (end, at) => h("a", { href: addressOf(prefix.subarray(0, end), null) }, h("code", {}, formatKey(prefix.subarray(ends[at - 1] ?? 0, end))));
  return h("p", { class: "breadcrumbs" }, h("a", { href: "#keys" }, "Top"), ends.map(link));
}
