// What the nodes remember: their charts from before the page was opened, and their events.

/** The time of a remembered sample, in seconds. */
const RECALLED_SECONDS = 5;

/** The number of events that are shown. */
const EVENTS_SHOWN = 50;

/** The time at which the charts were last known up to date; a hidden page takes no samples. */
let chartedUntil = -Infinity;

/** Fills the charts with the samples of all nodes, if the page has none of the last seconds. */
async function recallCharts() {
  const now = performance.now() / 1000;
  const hasGap = now - chartedUntil > 3 * RECALLED_SECONDS;
  chartedUntil = cluster.error ? -Infinity : now;
  if (!hasGap || cluster.error) return;
  const nodes = cluster.nodes.filter((node) => node.shard);
  const charts = await Promise.all(nodes.map((node) => report(`/v1/members/${node.id}/charts`).catch(() => null)));
  const slots = Map.groupBy(charts.filter(isPresent).flatMap(intervalsOf), ({ slot }) => slot);
  const samples = Array.from(slots, ([slot, intervals]) => sampleOf(now - slot * RECALLED_SECONDS, intervals));
  cluster.samples = samples.sort((a, b) => a.time - b.time);
}

/** Returns the requests of a node in each slot of time, counted back from now. A sample belongs to the slot in which it began. */
function intervalsOf({ bounds, samples }) {
  const counters = ({ failed, buckets }) => {
    let count = 0;
    return { failed, buckets: new Map(buckets.map((requests, at) => [bounds[at] ?? Infinity, (count += requests)])), count };
  };
  const slots = Map.groupBy(samples, (sample) => Math.floor((sample.age_ms + sample.length_ms) / 1000 / RECALLED_SECONDS));
  return Array.from(slots, ([slot, parts]) => ({
    slot,
    seconds: Math.max(total(parts.map((part) => part.length_ms)), 1) / 1000,
    reads: sum(parts.map((part) => counters(part.reads))),
    writes: sum(parts.map((part) => counters(part.writes))),
  }));
}

/** Returns the time of an event, with its day unless that is today. A narrow column breaks only between the two. */
function eventTime(time) {
  const isToday = time.toDateString() === new Date().toDateString();
  const day = isToday ? null : [h("span", {}, time.toLocaleDateString([], { month: "short", day: "numeric" })), " "];
  return h("time", { datetime: time.toISOString(), title: time.toLocaleString() }, day, h("span", {}, time.toLocaleTimeString()));
}

/** Shows the latest events of all nodes. The list stays if the node does not respond. */
async function showEvents() {
  const list = await report(`/v1/events?limit=${EVENTS_SHOWN}`).catch(() => null);
  if (!list) return;
  const name = (id) => cluster.nodes.find((node) => node.id === String(id))?.name ?? `member ${id}`;
  const rows = list.events.toReversed().map((event) => [
    eventTime(new Date(event.time_ms)),
    event.text,
    h("small", {}, event.seen_by.length === cluster.nodes.length ? "all" : event.seen_by.map(name).join(", ")),
  ]);
  show(byId("events"), listTable(["Time", "Event", "Seen by"], rows));
}
