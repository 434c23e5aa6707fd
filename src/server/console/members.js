// Changes of members, each with its effect on the quorum.

/** Describes the failures that a number of voters tolerates. */
function describeVoters(count) {
  const majority = majorityOf(count);
  const failures = count - majority;
  const tolerance = failures === 0 ? "no failure" : plural(failures, "failure");
  return `With ${plural(count, "voter")} the majority is ${majority}, and the cluster tolerates ${tolerance}.`;
}

async function addMember() {
  const { voters } = quorum();
  const name = h("input", { required: true, autofocus: true, placeholder: `node-${cluster.nodes.length + 1}` });
  const peer = h("input", { required: true, placeholder: "db4.internal:2380" });
  const learner = h("input", { type: "checkbox" });
  const note = voters % 2 === 1 ? " An even number tolerates no more failures than one voter less, so add another one afterwards." : "";
  const content = [
    field("Name", name),
    field("Address for peers", peer, "host:port at which the other members will reach it"),
    h("label", { class: "choice" }, learner, "Keep it a learner, which receives all data but does not vote"),
    notice("info", `The node votes as soon as it has caught up. ${describeVoters(voters + 1)}${note}`),
  ];
  const run = async () => {
    const scheme = cluster.nodes[0]?.peer?.split("://")[0] ?? "http";
    const url = peer.value.includes("://") ? peer.value : `${scheme}://${peer.value}`;
    await call("cluster/member/add", { name: name.value, peerURLs: [url], isLearner: learner.checked });
  };
  const isReady = () => name.value !== "" && /:\d+$/.test(peer.value);
  if (await openDialog({ title: "Add a node", content, action: "Add", run, isReady })) {
    refreshSoon();
    showStartCommand(name.value, peer.value.replace(/^.*:\/\//, ""));
  }
}

/** Returns the flags with which a node is admitted as this one is: its certificates, its secret, and a user. */
function securityFlags({ tls, security, cluster_secret_file: secret, join_user_file: user }) {
  const values = {
    "cert-file": tls.client.cert_file,
    "key-file": tls.client.key_file,
    "trusted-ca-file": tls.client.trusted_ca_file,
    "client-cert-file": security.client_cert_file,
    "client-key-file": security.client_key_file,
    "peer-cert-file": tls.peer.cert_file,
    "peer-key-file": tls.peer.key_file,
    "peer-trusted-ca-file": tls.peer.trusted_ca_file,
    "peer-client-cert-file": security.peer_client_cert_file,
    "peer-client-key-file": security.peer_client_key_file,
    "cluster-secret-file": secret,
    "join-user-file": user ?? (hasUsers ? "/etc/sisyphus/join-user" : null),
  };
  return Object.entries(values).filter(([, value]) => isPresent(value));
}

/** Returns a text as one word of a shell. */
const shellWord = (text) => (/^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/** Shows the command that starts an added node. */
async function showStartCommand(name, peer) {
  const config = await report("/v1/config").catch(() => null);
  const secured = config ? securityFlags(config) : [];
  const flags = [
    ["cluster", clusterName() ?? "NAME"],
    ["name", name],
    ["data-dir", "/var/lib/sisyphus"],
    ["advertise", `${peer},${peer.replace(/:\d+$/, ":2379")}`],
    ["join", cluster.nodes.map((node) => node.client?.replace(/^.*:\/\//, "")).filter(isPresent).join(",")],
    ...secured,
  ];
  const content = [
    h("p", {}, `Start ${name} on its machine with an empty data directory. Clients will use the second address: change it if necessary.`),
    h("pre", {}, `sisyphus serve ${flags.map(([flag, value]) => `--${flag} ${shellWord(value)}`).join(" ")}`),
    !config && notice("warn", "The settings of this node cannot be read. Add its flags for certificates and secrets."),
    secured.length > 0 && h("p", {}, `The paths are those of this node. Certificates must be valid for the host of ${name}.`),
    hasUsers && h("p", {}, "The file of --join-user-file has NAME:PASSWORD of a user with the role root."),
  ];
  return openDialog({ title: `${name} was added`, content });
}

async function removeMember(node) {
  const { voters, present, spare } = quorum();
  const isPresentVoter = !node.isLearner && node.shard;
  const left = voters - (node.isLearner ? 0 : 1);
  const spareThen = present - (isPresentVoter ? 1 : 0) - majorityOf(left);
  const isHarmful = !node.isLearner && spareThen < Math.max(spare, 1);
  const consequence = spareThen < 0 ? "Too few of them respond, so the cluster will refuse." : "The next failure of a voter will stop it.";
  const effects = node.isLearner
    ? notice("info", "It does not vote, so the majority stays the same.")
    : notice(isHarmful ? "warn" : "info", describeVoters(left), spareThen <= 0 && ` ${consequence}`);
  const name = h("input", { autocomplete: "off", autofocus: true });
  const content = [
    h("p", {}, `${node.name} stops, and cannot return with its present data directory.`),
    effects,
    field(`Enter ${node.name} to confirm`, name),
  ];
  const run = () => call("cluster/member/remove", { ID: node.id });
  const isReady = () => name.value.trim() === node.name;
  const dialog = { title: `Remove ${node.name}?`, content, action: "Remove", run, isReady, isDangerous: true };
  if (await openDialog(dialog)) {
    toast(`${node.name} was removed`);
    refreshSoon();
  }
}

async function promoteMember(node) {
  const { voters } = quorum();
  const content = h("p", {}, `${node.name} will vote. ${describeVoters(voters + 1)}`);
  const run = () => call("cluster/member/promote", { ID: node.id });
  if (await openDialog({ title: `Promote ${node.name}?`, content, action: "Promote", run })) refreshSoon();
}

async function transferLeadership(node) {
  const content = h("p", {}, "Clients may wait for some milliseconds until it leads. No write is lost.");
  const run = () => call("maintenance/transfer-leadership", { targetID: node.id });
  const title = `Make ${node.name} the leader?`;
  if (await openDialog({ title, content, action: "Transfer leadership", run })) refreshSoon();
}

/** Opens the dialog with everything known about a node, and what can be done with it. */
function openNode(node) {
  const facts = [
    ["Id", node.id],
    ["Address for clients", node.client ?? "unknown"],
    ["Address for peers", node.peer ?? "unknown"],
    ["Version", node.version ?? "unknown"],
    node.shard && ["Term", formatCount(node.shard.term)],
    node.shard && ["Applied entries", `${formatCount(node.shard.applied)} of ${formatCount(node.shard.commit)}`],
    node.shard && ["Revision", formatCount(node.shard.revision)],
  ].filter(isPresent);
  const isLeader = node.id === cluster.leader?.id;
  const action = (text, run, properties = {}) => {
    const click = (event) => {
      event.target.closest("dialog").close();
      run(node);
    };
    return h("button", { type: "button", click, ...properties }, text);
  };
  const content = [
    node.error && notice("warn", `${node.name} ${node.error}. ${node.reason ?? ""}`),
    h("dl", {}, facts.map(([name, value]) => [h("dt", {}, name), h("dd", {}, String(value))])),
    h("div", { class: "actions" },
      !isLeader && !node.isLearner && node.shard && action("Make it the leader…", transferLeadership),
      node.isLearner && action("Promote to voter…", promoteMember),
      action("Remove…", removeMember, { class: "danger" })),
  ];
  return openDialog({ title: node.name, content });
}
