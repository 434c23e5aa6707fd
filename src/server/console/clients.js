// The view of the load of each member, and of the users and addresses that cause it.

async function clientTables() {
  if (cluster.nodes.length === 0) await refresh();
  const ask = (node) => report(`/v1/members/${node.id}/clients`);
  // A lacking login is the same for all members, whereas one of them may be down.
  const reports = await authenticated(async () => {
    const answers = await Promise.allSettled(cluster.nodes.map(ask));
    if (answers.every(({ status }) => status === "rejected")) throw answers[0].reason;
    return answers.map((answer, at) => ({ node: cluster.nodes[at].name, ...answer.value }));
  });
  const known = reports.filter(({ load }) => load);
  const missing = reports.filter(({ load }) => !load).map(({ node }) => node);
  return [
    listTable(["Member", "Connections", "Waiting", "Refused lately", "Closed lately", "Memory of clients"], known.map(loadRow)),
    busiestTable("Busiest addresses", known, "addresses"),
    known.some(({ users }) => users.length > 0) && busiestTable("Busiest users", known, "users"),
    missing.length > 0 && h("p", { class: "empty" }, `The clients of ${missing.join(", ")} are missing.`),
  ];
}

function loadRow({ node, load }) {
  const counts = [load.connections, load.waiting, load.recently_refused, load.recently_closed].map(formatCount);
  return [node, ...counts, [formatBytes(load.held_bytes), meter(Math.min(1, load.held_bytes / load.held_bytes_max))]];
}

/** Returns the table of the users or the addresses of all members. */
function busiestTable(title, reports, field) {
  const all = reports.flatMap((answer) => answer[field].map((client) => ({ ...client, node: answer.node, seconds: answer.seconds })));
  const rows = all.sort((a, b) => b.busy_ns / b.seconds - a.busy_ns / a.seconds).map((client) => [
    h("code", {}, client.name),
    client.node,
    `${formatDigits(client.requests / client.seconds)}/s`,
    formatCount(client.refused),
    `${formatDigits(client.busy_ns / client.seconds / 1e7)} %`,
    formatCount(client.connections),
    formatBytes(client.held_bytes),
  ]);
  return listTable([title, "Member", "Requests", "Refused", "Of a core", "Connections", "Memory"], rows);
}
