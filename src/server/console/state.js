// The reports of all members, and the problems that they show.

/** The interval at which the members are asked, in milliseconds. */
const POLL_MS = 2000;

/** The time that the charts cover, in seconds. */
const SAMPLES_SECONDS = 3600;

/** The latest state of the cluster as the page knows it. */
const cluster = {
  /** The members, each with its latest `status`, `counters` and `recent` ones, or the `error` why there are none. */
  nodes: [],
  /** The id of the node that served this page. */
  own: null,
  /** The node that the others follow; it may not respond to this page. Null if there is no leader. */
  leader: null,
  /** The health report of the cluster; null if the node has sent none. */
  health: null,
  /** Log entries per second. */
  entryRate: 0,
  /** Figures of the last hour, the latest one at the end. */
  samples: [],
  /** The reason why there is no state, or null. */
  error: null,
};

/** Returns the name of the cluster, or undefined if no node has reported it. */
const clusterName = () => cluster.nodes.find((node) => node.counters)?.counters.cluster;

/** Asks all members for their state. */
async function refresh() {
  const before = new Map(cluster.nodes.map((node) => [node.id, node]));
  try {
    const response = await send("/v3/discovery/members", { method: "POST", body: "{}" });
    const { header, members = [] } = await response.json();
    cluster.own = header.member_id;
    const nodes = Promise.all(members.map((member) => inspect(member, before.get(member.ID))));
    [cluster.nodes, cluster.health] = await Promise.all([nodes, report("/v1/health").catch(() => null)]);
    cluster.error = null;
  } catch (error) {
    cluster.error = error.message;
    return;
  }
  const informed = cluster.nodes.filter((node) => isPresent(node.shard?.leader));
  const latest = informed.sort((a, b) => b.shard.term - a.shard.term)[0];
  cluster.leader = cluster.nodes.find((node) => node.id === String(latest?.shard.leader)) ?? null;
  sample(before);
}

/** Returns a member with its reports. */
async function inspect(member, before) {
  const node = {
    id: member.ID,
    name: member.name || `member ${member.ID}`,
    peer: member.peerURLs?.[0],
    client: member.clientURLs?.[0],
    isLearner: member.isLearner ?? false,
    hasStarted: member.started ?? false,
  };
  const place = node.id === cluster.own ? "/v1/status /metrics" : `/v1/members/${node.id}/status /v1/members/${node.id}/metrics`;
  if (!node.hasStarted) return { ...node, error: "has never started" };
  try {
    const [{ status, version }, metrics] = await Promise.all(place.split(" ").map(report));
    const counters = parseMetrics(metrics);
    const previous = before?.counters;
    const recent = previous && {
      seconds: counters.time - previous.time,
      cpuSeconds: Math.max(counters.cpuSeconds - previous.cpuSeconds, 0),
      reads: since(previous.reads, counters.reads),
      writes: since(previous.writes, counters.writes),
      fsyncs: since(previous.fsyncs, counters.fsyncs),
    };
    return { ...node, status, shard: status.shards[0], version, counters, recent };
  } catch (error) {
    return { ...node, error: "does not respond", reason: error.message };
  }
}

/** Adds a sample to the charts. */
function sample(before) {
  const time = performance.now() / 1000;
  const recent = cluster.nodes.map((node) => node.recent).filter(isPresent);
  const previous = cluster.leader && before.get(cluster.leader.id);
  if (recent.length === 0) return;
  if (previous?.shard && cluster.leader.recent) {
    const entries = cluster.leader.shard.commit - previous.shard.commit;
    cluster.entryRate = entries / cluster.leader.recent.seconds;
  }
  cluster.samples.push(sampleOf(time, recent));
  cluster.samples = cluster.samples.filter((sample) => time - sample.time <= SAMPLES_SECONDS);
}

/** Returns the figures of the cluster at a time, from each node's requests in the `seconds` before it. */
function sampleOf(time, intervals) {
  const rate = (kind, name) => intervals.reduce((total, node) => total + node[kind][name] / node.seconds, 0);
  const latencies = (kind) => {
    const all = sum(intervals.map((node) => node[kind]));
    return { p50: quantile(all, 0.5), p99: quantile(all, 0.99) };
  };
  return {
    time,
    reads: rate("reads", "count"),
    writes: rate("writes", "count"),
    failed: rate("reads", "failed") + rate("writes", "failed"),
    readLatency: latencies("reads"),
    writeLatency: latencies("writes"),
  };
}

/** Returns the entries that a node has not applied yet, and the time in which the leader received them, in seconds. */
function lagOf(node) {
  if (!cluster.leader?.shard || !node.shard) return null;
  const entries = Math.max(cluster.leader.shard.commit - node.shard.applied, 0);
  return { entries, seconds: cluster.entryRate > 0 ? entries / cluster.entryRate : entries > 0 ? Infinity : 0 };
}

/**
 * Reads keys. Without a leader, the node reads its own state, which may be old.
 */
async function readRange(query, headers) {
  const read = (serializable) => call("kv/range", { ...query, serializable }, headers);
  if (isAlone()) return read(true);
  try {
    return await read(false);
  } catch (error) {
    if (!error.isUnavailable) throw error;
    // The page learns late that the leader is lost, and knows nothing before its first refresh.
    await refresh();
    if (!isAlone()) throw error;
    showCluster();
    return read(true);
  }
}

/** Returns true if the node that served this page knows no leader. */
function isAlone() {
  const own = cluster.nodes.find((node) => node.id === cluster.own);
  return own?.shard?.leader === null;
}

const majorityOf = (voters) => Math.floor(voters / 2) + 1;

/** Returns the number of voters of shard 0, of those that respond, and of failures that it can still tolerate. */
function quorum() {
  const ids = cluster.health?.shards[0]?.voters ?? [];
  const voters = cluster.nodes.filter((node) => (ids.length > 0 ? ids.includes(Number(node.id)) : !node.isLearner));
  const present = voters.filter((node) => node.shard && !node.status.failure).length;
  return { voters: voters.length, present, spare: present - majorityOf(voters.length) };
}

/** Returns the problems of the cluster, the most serious ones first, each with its level and a text. */
function problems() {
  if (cluster.error) return [{ level: "bad", text: `${cluster.error}${cluster.nodes.length > 0 ? " The statistics below are old." : ""}` }];
  const reported = cluster.health?.findings ?? [];
  const found = reported.map(({ severity, cause, remedy, for_seconds: seconds }) => ({
    level: severity === "critical" ? "bad" : "warn",
    text: `${cause}${seconds > 0 ? ` (for ${formatSeconds(seconds)})` : ""}. Remedy: ${remedy}.`,
  }));
  if (!cluster.health) found.push({ level: "warn", text: "The node sends no health report." });
  for (const node of cluster.nodes.filter((node) => node.error)) {
    const isReported = reported.some(({ kind, member }) => kind === "member-silent" && member === Number(node.id));
    if (!isReported) found.push({ level: "warn", text: `${node.name} ${node.error}. ${node.reason ?? ""}` });
  }
  const mirror = cluster.health?.mirror;
  if (mirror?.state === "following" || mirror?.state === "promoting") {
    const lag = `${mirror.lag_revisions} revisions and ${mirror.lag_ms} ms behind`;
    found.push({ level: "info", text: `This is a mirror of ${mirror.source}. It is ${mirror.state}, at revision ${mirror.revision}: ${lag}.` });
  }
  const versions = Map.groupBy(cluster.nodes.filter((node) => node.version), (node) => node.version);
  if (versions.size > 1) {
    const parts = Array.from(versions, ([version, nodes]) => `${version} on ${nodes.map((node) => node.name).join(", ")}`);
    found.push({ level: "info", text: `The nodes run different versions: ${parts.join("; ")}.` });
  }
  const order = ["bad", "warn", "info"];
  return found.sort((a, b) => order.indexOf(a.level) - order.indexOf(b.level));
}
