// The view of the cluster: its figures, its nodes, their shards, and their storage.

function showCluster() {
  showHealth();
  show(byId("problems"), problems().map(({ level, text }) => notice(level, withCode(text))));
  show(byId("figures"), figures());
  show(byId("nodes"), nodeTable());
  const lastShards = [cluster.health, ...cluster.nodes.map((node) => node.status)].map((report) => report?.shards.at(-1)?.shard ?? 0);
  const shards = Math.max(...lastShards);
  byId("sharding").hidden = shards === 0;
  show(byId("shards"), shards > 0 && shardTable(shards));
  show(byId("storage"), storageTable());
  byId("backup").textContent = describeBackup();
  byId("cluster").classList.toggle("old", cluster.error !== null);
  show(byId("staleness"), isAlone() && notice("warn", "There is no leader. The keys are those that this node has, which may be old, and cannot be changed."));
}

/** Shows the state of the cluster in one word, and in the title of the page. */
function showHealth() {
  const worst = problems()[0]?.level;
  const { voters, present } = quorum();
  const texts = { bad: cluster.error ? "No connection" : "Failure", warn: "Warning" };
  const health = byId("health");
  const count = voters > 0 && `${present} of ${voters} voters`;
  health.textContent = [texts[worst] ?? "Healthy", count].filter(Boolean).join(" · ");
  health.className = `pill ${texts[worst] ? worst : "good"}`;
  const name = clusterName();
  byId("name").textContent = name ?? "";
  document.title = [texts[worst], name, "SisyphusDB"].filter(Boolean).join(" · ");
}

function figures() {
  const now = performance.now() / 1000;
  const ages = cluster.samples.map((sample) => now - sample.time);
  const latest = cluster.samples.at(-1);
  const rate = (value) => `${formatDigits(value >= 10 ? Math.round(value) : Math.round(value * 10) / 10)}/s`;
  const failures = latest?.failed > 0 ? `${rate(latest.failed)} of all requests fail` : "no failures";
  const latency = (kind) => (isPresent(latest?.[kind].p50) ? `median ${formatSeconds(latest[kind].p50)}` : "no requests");
  const tiles = [
    { title: "Writes", select: (sample) => sample.writes, format: rate, detail: failures },
    { title: "Reads", select: (sample) => sample.reads, format: rate, detail: failures },
    { title: "Write latency, p99", select: (sample) => sample.writeLatency.p99, format: formatSeconds, detail: latency("writeLatency") },
    { title: "Read latency, p99", select: (sample) => sample.readLatency.p99, format: formatSeconds, detail: latency("readLatency") },
  ];
  return tiles.map(({ select, ...tile }) => {
    if (!latest) return figure({ ...tile, values: [], ages, detail: "measuring…" });
    return figure({ ...tile, values: cluster.samples.map(select), ages });
  });
}

function nodeTable() {
  const titles = ["Node", "Role", "Lag", "Requests", "fsync, p99", "CPU", "Memory", "Free disk", ""];
  const rows = cluster.nodes.map((node) => {
    const [lag, disk] = [lagOf(node), node.status?.disk];
    const requests = node.recent && (node.recent.reads.count + node.recent.writes.count) / node.recent.seconds;
    const fsync = node.recent && quantile(node.recent.fsyncs, 0.99);
    const cells = [
      [h("b", {}, node.name), h("small", {}, node.client?.replace(/^.*:\/\//, "") ?? "no address yet", node.id === cluster.own && " · this page")],
      roleOf(node),
      lag ? (lag.seconds < 0.1 || lag.entries < 5 ? "up to date" : describeLag(lag)) : "unknown",
      isPresent(requests) && `${formatCount(requests)}/s`,
      isPresent(fsync) && formatSeconds(fsync),
      isPresent(node.recent?.cpuSeconds) && `${formatCount((100 * node.recent.cpuSeconds) / node.recent.seconds)} %`,
      isPresent(node.counters?.memoryBytes) && formatBytes(node.counters.memoryBytes),
      disk?.total_bytes && [`${formatBytes(disk.free_bytes)} of ${formatBytes(disk.total_bytes)}`, meter(disk.free_bytes / disk.total_bytes, disk.is_low ? "warn" : "")],
      h("button", { type: "button", "data-focus": `node-${node.id}`, "aria-label": `Manage ${node.name}`, click: () => openNode(node) }, "Manage"),
    ];
    return h("tr", {}, cells.map((cell, at) => h("td", { "data-title": titles[at] }, isPresent(cell) ? cell : h("span", { class: "quiet" }, "–"))));
  });
  return h("table", { class: "nodes" }, h("thead", {}, h("tr", {}, titles.map((title) => h("th", {}, title)))), h("tbody", {}, rows));
}

function describeLag({ entries, seconds }) {
  const time = Number.isFinite(seconds) ? ` · ${formatSeconds(seconds)}` : "";
  return `${formatCount(entries)} entries${time}`;
}

function roleOf(node) {
  if (!node.hasStarted) return h("span", { class: "role" }, "not started");
  if (!node.shard) return h("span", { class: "role bad" }, "no response");
  if (node.status.failure) return h("span", { class: "role bad" }, "failed");
  if (node.id === cluster.leader?.id) return h("span", { class: "role leader" }, "leader");
  return h("span", { class: "role good" }, node.isLearner ? "learner" : node.shard.role.replace("-", " "));
}

/** Describes the age of the latest backup, if the servers take some. */
function describeBackup() {
  const times = cluster.nodes.map((node) => node.counters?.latestBackup).filter(isPresent);
  if (times.length === 0) return "";
  const latest = Math.max(...times);
  return latest === 0 ? "This node knows of no backup yet" : `Latest backup ${formatSeconds(Math.max(Math.round(Date.now() / 1000) - latest, 0))} ago`;
}

/** Shows which node leads each of so many data shards, the size and revision of each replica, and those that do not respond. */
function shardTable(shards) {
  const { nodes } = cluster;
  const cell = (node, shard) => {
    const replica = node.status?.shards.find((replica) => replica.shard === shard);
    const votes = cluster.health?.shards.find((quorum) => quorum.shard === shard)?.voters.includes(Number(node.id));
    if (!replica) return votes ? h("span", { class: "role bad" }, "no response") : h("span", { class: "role" }, "–");
    const kind = replica.role === "leader" ? "leader" : isPresent(replica.leader) ? "good" : "bad";
    const bytes = total(replica.lsm.level_bytes) + replica.lsm.memtable_bytes;
    return [h("span", { class: `role ${kind}` }, replica.role.replace("-", " ")), h("small", {}, ` ${formatBytes(bytes)} · revision ${formatCount(replica.revision)}`)];
  };
  const row = (shard) => h("tr", {}, h("th", {}, `Shard ${shard}`), nodes.map((node) => h("td", {}, cell(node, shard))));
  const rows = Array.from({ length: shards }, (_, at) => row(at + 1));
  return h("table", {}, h("thead", {}, h("tr", {}, h("th", {}), nodes.map((node) => h("th", {}, node.name)))), h("tbody", {}, rows));
}

function total(numbers) {
  return numbers.reduce((sum, number) => sum + number, 0);
}

/** Adds up the figures that the storage table shows over all replicas of a node. */
function engineOf(node) {
  const engines = node.status.shards.map((replica) => replica.lsm);
  const sum = (select) => total(engines.map(select));
  const byLevel = (field) => engines[0][field].map((_, level) => sum((lsm) => lsm[field][level]));
  return {
    level_bytes: byLevel("level_bytes"),
    tables: byLevel("tables"),
    memtable_bytes: sum((lsm) => lsm.memtable_bytes),
    compaction_debt_bytes: sum((lsm) => lsm.compaction_debt_bytes),
    stalls: sum((lsm) => lsm.stalls),
  };
}

function storageTable() {
  const nodes = cluster.nodes.filter((node) => node.shard);
  const engines = nodes.map(engineOf);
  const levels = engines.map((lsm) => lsm.level_bytes);
  const largest = Math.max(...levels.flat(), ...engines.map((lsm) => lsm.memtable_bytes), 1);
  // Data goes from level 0 to the deepest one, and uses those between only when there is much of it.
  const used = [...(levels[0] ?? []).keys()].filter((level) => level === 0 || levels.some((bytes) => bytes[level] > 0));
  const size = (bytes, tables) => [
    h("span", {}, formatBytes(bytes), isPresent(tables) && h("small", {}, plural(tables, "table"))),
    meter(bytes / largest),
  ];
  const row = (title, hint, cell) => h("tr", {}, h("th", { title: hint }, title), engines.map((lsm) => h("td", {}, cell(lsm))));
  const rows = [
    row("Memory", "Memtables, whose content is also in the log", (lsm) => size(lsm.memtable_bytes)),
    used.map((level) => row(`Level ${level}`, "", (lsm) => size(lsm.level_bytes[level], lsm.tables[level]))),
    row("All levels", "", (lsm) => h("span", {}, formatBytes(total(lsm.level_bytes)), h("small", {}, plural(total(lsm.tables), "table")))),
    row("To compact", "Bytes by which levels exceed their target size", (lsm) => formatBytes(lsm.compaction_debt_bytes)),
    row("Write stalls", "Since the node started", (lsm) => formatCount(lsm.stalls)),
  ];
  return h("table", { class: "storage" }, h("thead", {}, h("tr", {}, h("th", {}), nodes.map((node) => h("th", {}, node.name)))), h("tbody", {}, rows));
}
