// The view of the largest and the busiest prefixes.

/** The number of prefixes in each table. */
const PREFIXES_SHOWN = 20;

/** The number of the latest scan. An earlier one ends when it notices that. */
let latestScan = 0;

async function prefixTables() {
  const scan = ++latestScan;
  const first = await authenticated(() => report("/v1/prefixes"));
  const sizes = h("div", {});
  scanSizes(first, sizes, scan).catch((error) => sizes.append(notice("bad", `The scan is incomplete: ${error.message}`)));
  return [await trafficTable(), sizes];
}

/** Adds up these fields of the entries with the same prefix. Returns the entries with the greatest `weight` first. */
function addByPrefix(entries, fields, weight) {
  const groups = Map.groupBy(entries, ({ prefix }) => prefix);
  const sums = (group) => Object.fromEntries(fields.map((field) => [field, total(group.map((entry) => entry[field]))]));
  return Array.from(groups, ([prefix, group]) => ({ prefix, ...sums(group) })).sort((a, b) => weight(b) - weight(a));
}

function prefixLink(encoded) {
  const prefix = fromBase64(encoded);
  return prefix.length === 0 ? h("span", { class: "quiet" }, "keys without / or :") : h("a", { href: addressOf(prefix, null) }, h("code", {}, formatKey(prefix)));
}

/** Returns the table of the requests that all members have received lately. */
async function trafficTable() {
  if (cluster.nodes.length === 0) await refresh();
  const reports = await Promise.all(cluster.nodes.map((node) => report(`/v1/members/${node.id}/traffic`).catch(() => null)));
  const missing = cluster.nodes.filter((_, at) => !reports[at]).map((node) => node.name);
  const all = reports.flatMap((answer) => answer?.prefixes ?? []);
  const busiest = addByPrefix(all, ["reads", "writes"], ({ reads, writes }) => reads + writes).slice(0, PREFIXES_SHOWN);
  const rows = busiest.map(({ prefix, reads, writes }) => [prefixLink(prefix), `${formatDigits(writes)}/s`, `${formatDigits(reads)}/s`]);
  return [
    listTable(["Busiest in the last minutes", "Writes", "Reads"], rows),
    missing.length > 0 && h("p", { class: "empty" }, `The requests to ${missing.join(", ")} are missing.`),
  ];
}

/** Shows the sizes in `container` while the rest of the keys is scanned, as long as the view is open. */
async function scanSizes(first, container, scan) {
  let largest = [];
  for (let part = first; ; ) {
    // A prefix that is far from the largest ones does not reach them with later parts.
    largest = addByPrefix([...largest, ...part.prefixes], ["keys", "bytes"], ({ bytes }) => bytes).slice(0, 50 * PREFIXES_SHOWN);
    const row = ({ prefix, keys, bytes }) => [prefixLink(prefix), formatCount(keys), [formatBytes(bytes), meter(bytes / largest[0].bytes)]];
    const progress = part.next && h("p", { class: "empty" }, "Scanning from ", h("code", {}, formatKey(fromBase64(part.next))), "…");
    container.replaceChildren(...[listTable(["Largest", "Keys", "Size"], largest.slice(0, PREFIXES_SHOWN).map(row)), progress].filter(isPresent));
    if (!part.next || scan !== latestScan || location.hash !== "#prefixes") return;
    const from = Array.from(fromBase64(part.next), (byte) => `%${hexByte(byte)}`).join("");
    part = await report(`/v1/prefixes?from=${from}`);
  }
}
