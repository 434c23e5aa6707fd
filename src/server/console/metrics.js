// Rates, latencies and resources of a node, from the difference between two of its reports.

/** The operations of each kind of request. */
const OPERATIONS = { put: "writes", delete: "writes", txn: "writes", range: "reads" };

/** The metrics without labels that the page shows, with their names here. */
const GAUGES = {
  process_cpu_seconds_total: "cpuSeconds",
  process_resident_memory_bytes: "memoryBytes",
  sisyphus_backup_latest_timestamp_seconds: "latestBackup",
};

/** The counters of a kind of request. `buckets` maps upper bounds in seconds to the number of requests up to them. */
const newCounters = () => ({ count: 0, failed: 0, buckets: new Map() });

/** Reads the Prometheus metrics of a node. `fsyncs` are those of the Raft log, which every write waits for. */
function parseMetrics(text) {
  const counters = { time: performance.now() / 1000, reads: newCounters(), writes: newCounters(), fsyncs: newCounters() };
  counters.cluster = /^sisyphus_build_info\{.*cluster_name="([^"]*)"/m.exec(text)?.[1];
  for (const line of text.split("\n")) {
    const [name, number] = line.split(" ");
    if (GAUGES[name]) counters[GAUGES[name]] = Number(number);
    const match = /^sisyphus_(request|fsync)(?:s|_duration_seconds)_(total|bucket)\{(.*)\} (\S+)/.exec(line);
    if (!match) continue;
    const [, subject, kind, labelled, value] = match;
    const labels = Object.fromEntries(Array.from(labelled.matchAll(/(\w+)="([^"]*)"/g), ([, name, text]) => [name, text]));
    const group = subject === "fsync" ? labels.files === "log" && counters.fsyncs : counters[OPERATIONS[labels.operation]];
    if (!group) continue;
    if (kind === "total") {
      group.count += Number(value);
      if (labels.result === "failed") group.failed += Number(value);
    } else {
      const bound = labels.le === "+Inf" ? Infinity : Number(labels.le);
      group.buckets.set(bound, (group.buckets.get(bound) ?? 0) + Number(value));
    }
  }
  return counters;
}

/** Returns the counters of what happened since `before`. They restart at 0 with the node. */
function since(before, now) {
  const all = (counters) => counters.buckets.get(Infinity) ?? 0;
  const isRestarted = all(now) < all(before);
  const buckets = new Map();
  for (const [bound, count] of now.buckets) {
    buckets.set(bound, isRestarted ? count : count - (before.buckets.get(bound) ?? 0));
  }
  const difference = (name) => (isRestarted ? now[name] : now[name] - before[name]);
  return { count: difference("count"), failed: difference("failed"), buckets };
}

/** Adds the counters of several nodes. */
function sum(all) {
  const total = newCounters();
  for (const { count, failed, buckets } of all) {
    total.count += count;
    total.failed += failed;
    for (const [bound, number] of buckets) total.buckets.set(bound, (total.buckets.get(bound) ?? 0) + number);
  }
  return total;
}

/** Estimates a quantile in seconds, as Prometheus does: linearly within a bucket. Null if nothing was counted. */
function quantile({ buckets }, part) {
  const bounds = [...buckets.keys()].sort((a, b) => a - b);
  const wanted = part * (buckets.get(Infinity) ?? 0);
  if (wanted === 0) return null;
  let [lower, below] = [0, 0];
  for (const bound of bounds) {
    const count = buckets.get(bound);
    if (count >= wanted) {
      return bound === Infinity ? lower : lower + ((bound - lower) * (wanted - below)) / (count - below);
    }
    [lower, below] = [bound, count];
  }
  return lower;
}
