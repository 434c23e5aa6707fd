// Shared by all parts: the data, formatting of times, DOM elements and colours.

const D = JSON.parse(document.getElementById("data").textContent);
const $ = id => document.getElementById(id);

/** Creates an element with attributes and children. Strings become text, never markup. */
function el(tag, attributes, ...children) {
  const svg = ["svg", "path", "line", "circle", "rect", "text", "g"].includes(tag);
  const node = svg ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes || {})) {
    if (name.startsWith("on")) node.addEventListener(name.slice(2), value);
    else if (value !== null && value !== undefined) node.setAttribute(name, value);
  }
  node.append(...children.filter(child => child !== null && child !== undefined));
  return node;
}

/** Formats microseconds as milliseconds, with one digit or with three. */
const ms = us => (us / 1000).toLocaleString("en", { minimumFractionDigits: 1, maximumFractionDigits: 1 });
const exactMs = us => (us / 1000).toLocaleString("en", { minimumFractionDigits: 3, maximumFractionDigits: 3 });

/** Groups of message kinds: [group, label, prefixes of the kinds]. */
const MESSAGE_GROUPS = [
  ["append", "appends", ["append"]],
  ["vote", "votes", ["vote", "pre-vote", "timeout-now"]],
  ["heartbeat", "heartbeats", ["heartbeat"]],
  ["read", "read indexes", ["read-index"]],
  ["other", "other messages", [""]],
];
function groupOf(kind) {
  return MESSAGE_GROUPS.find(([, , prefixes]) => prefixes.some(prefix => kind.startsWith(prefix)))[0];
}
const groups = D.names.map(groupOf);

/** Messages: {from, to, sent, received, kind, group, row}; `received` is -1 if the message was lost. */
const messages = D.messages.map(([from, to, sent, received, kind, row]) => (
  { from, to, sent, received, kind: D.names[kind], group: groups[kind], row }));

/** Events: {us, source, name, text, index}. */
const events = D.rows.map(([us, source, name, text], index) => ({ us, source, name: D.names[name], text, index }));

const keyEvents = D.result.key_events.map((event, index) => ({ number: index + 1, ...event }));

/** The first index in a sorted list whose time is not before `us`. */
function search(list, us, time) {
  let low = 0, high = list.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (time(list[middle]) < us) low = middle + 1; else high = middle;
  }
  return low;
}

/** The last element of a sorted list whose time is not after `us`. */
const latest = (list, us, time) => list[search(list, us + 1, time) - 1];

/** True for a simulated run. The page of a recorded history has no seed, nodes or plan. */
const isRun = D.seed !== null;

/** The lanes of clients whose operations have numbers, as those of a plan do. */
const numberedLanes = new Set(D.operations.filter(op => op.operation).map(op => "c" + op.client));

/** The label of a lane. Other clients above 100 are the final reads of the simulator. */
const labelOf = lane => isRun && lane.startsWith("c") && +lane.slice(1) > 100 && !numberedLanes.has(lane) ? lane + " final" : lane;

/** A short label for an operation. */
function shortLabel(op) {
  const [verb, ...rest] = op.call.split(" ");
  const response = op.result === "Done" ? op.response.replace(/ at revision \d+$/, "") : "?";
  const failedCondition = /^(condition not met|not as expected)/.test(response) ? " (condition not met)" : "";
  if (["read", "scan", "count"].includes(verb)) return `${rest.join(" ") || verb} = ${response}`;
  if (op.call.includes(" = ")) return op.call.replaceAll("put ", "") + failedCondition;
  const words = rest.join(" ").replaceAll('"', "").replaceAll("…", "").split(" ");
  if (verb === "put") return words[0] + " := " + words.slice(1).join(" ");
  if (verb === "delete") return words[0] + " delete";
  if (verb === "get") {
    if (op.result !== "Done") return words[0] + " = ?";
    const value = op.response.match(/^"([^"]*)"/);
    const found = value ? value[1].replaceAll("…", "") : op.response.startsWith("no such key") ? "(no such key)" : "?";
    return words[0] + " = " + found;
  }
  if (verb === "compare-and-set") return words[0] + ": " + words.slice(1).join(" ").replace(" to ", " → ") + failedCondition;
  return op.call.replaceAll('"', "");
}

let colours = {};
function readColours() {
  const style = getComputedStyle(document.documentElement);
  for (const name of ["paper", "card", "ink", "soft", "line", "hover", "leader", "candidate", "follower", "down", "starting", "running",
    "on-leader", "on-candidate", "on-follower", "fault", "on-fault", "wrong", "on-wrong", "ok", "ok-soft", "failed", "unknown",
    "on-ok", "append", "vote", "heartbeat", "read", "other", "sync", "last", "commit", "applied"]) {
    colours[name] = style.getPropertyValue("--" + name).trim();
  }
}
