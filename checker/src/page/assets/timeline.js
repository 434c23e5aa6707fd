// Interaction with the timeline: zoom, pan, cursor and tooltips; the controls above it and the legend below it.

/** The smallest time range that can be shown, in microseconds. */
const SPAN_MIN = 200;

/** The most operations of a script that the first view includes, however early they are. */
const SCRIPTED_MAX = 50;

function showRange(from, to) {
  const span = Math.min(Math.max(SPAN_MIN, to - from), Math.max(SPAN_MIN, D.end) * 1.04);
  let start = (from + to - span) / 2;
  start = Math.max(-D.end * 0.01, Math.min(start, D.end * 1.02 - span));
  [state.from, state.to] = [start, start + span];
  requestDraw();
}

const zoom = (factor, around) => {
  const centre = around === undefined ? (state.cursor !== null ? state.cursor : (state.from + state.to) / 2) : around;
  showRange(centre - (centre - state.from) * factor, centre + (state.to - centre) * factor);
};
const pan = share => {
  const by = share * (state.to - state.from);
  showRange(state.from + by, state.to + by);
};
const showAll = () => showRange(0, D.end);

/** Shows the time range of the key events, or only of the contradicting ones if they span half of the run. */
function showFailure() {
  if (!isRun) return showOperations(opening, 0.2);
  if (!D.result.failed) return showAll();
  const times = keyEvents.map(event => event.us).concat(D.result.us);
  const contradicting = keyEvents.filter(event => event.contradicts).map(event => event.us).concat(D.result.us);
  let low = Math.min(...times), high = Math.max(...contradicting);
  if (high - low > D.end * 0.5) low = Math.min(...contradicting);
  const operations = keyEvents.filter(event => event.op !== null).map(event => D.operations.find(op => op.op === event.op));
  const starts = operations.filter(op => op && op.from > high - (high - low) * 2 - 60000).map(op => op.from);
  low = Math.min(low, ...starts);
  // The few operations of a shrunk plan are all part of the cause.
  const scripted = D.operations.filter(op => op.is_scripted).map(op => op.from);
  if (scripted.length <= SCRIPTED_MAX) [low, high] = [Math.min(low, ...scripted), Math.max(high, ...scripted)];
  const span = Math.max(high - low, 24000);
  showRange(low - span * 0.22, high + span * 0.16);
}

/** Moves the cursor to a time, and scrolls there if it is not visible. */
function moveCursor(us) {
  state.cursor = us;
  const span = state.to - state.from;
  if (us < state.from + span * 0.05 || us > state.to - span * 0.05) showRange(us - span / 2, us + span / 2);
  requestDraw();
  followTimeline();
}

/** Moves to the next (1) or previous (-1) key event. */
function stepKeyEvent(step) {
  const us = state.cursor === null ? (step > 0 ? -1 : Infinity) : state.cursor;
  const found = step > 0 ? keyEvents.find(event => event.us > us) : keyEvents.filter(event => event.us < us).pop();
  if (found) { moveCursor(found.us); showTooltip({ title: `Key event ${found.number}`, text: found.text, us: found.us }, x(found.us), 120); }
}

/** Redraws the timeline in the next animation frame, once. */
let isRequested = false;
function requestDraw() {
  if (isRequested) return;
  isRequested = true;
  requestAnimationFrame(() => { isRequested = false; draw(); });
}

/** The distance of a point from a line segment, in pixels. */
function distanceTo(px, py, [x1, y1, x2, y2]) {
  const dx = x2 - x1, dy = y2 - y1;
  const along = Math.max(0, Math.min(1, ((px - x1) * dx + (py - y1) * dy) / (dx * dx + dy * dy || 1)));
  return Math.hypot(px - x1 - along * dx, py - y1 - along * dy);
}

/** The tooltip for a point: {title, text, us, item}; null if there is nothing. */
function tooltipAt(px, py) {
  const us = timeAt(px);
  for (const { keyEvent, start, top, wide, point, y } of callouts) {
    const isInNote = px >= start && px <= start + wide && py >= top && py <= top + 36;
    if (isInNote || Math.hypot(px - point, py - y) < 11) return { title: `Key event ${keyEvent.number}, ${keyEvent.lane}`, text: keyEvent.text, us: keyEvent.us };
  }
  const held = stateLane && py >= stateLane.top && py <= stateLane.bottom && latest(D.states, us, ([at]) => at);
  if (held) return { title: "State", text: held[1], us: held[0] };
  const client = clientLanes.find(box => py >= box.top - 2 && py <= box.bottom + 3);
  if (client) return operationTooltip(client, us);
  let best = null, least = 6;
  for (const message of visibleMessages()) {
    const arrow = arrowOf(message);
    if (!arrow) continue;
    const distance = distanceTo(px, py, arrow);
    if (distance < least) [best, least] = [message, distance];
  }
  if (best) return messageTooltip(best);
  const lane = lanes.find(box => py >= box.top - 2 && py <= box.bottom + 8);
  return lane ? laneTooltip(lane, us, py) : null;
}

function messageTooltip(message) {
  const text = message.row >= 0 ? events[message.row].text : message.kind;
  const delivery = message.received >= 0 ? `delivered after ${exactMs(message.received - message.sent)} ms` : "lost";
  return { title: `${message.kind}, ${delivery}`, text, us: message.sent, item: message };
}

function operationTooltip(box, us) {
  const slack = (state.to - state.from) / width * 3;
  const op = box.operations.find(op => us >= op.from - slack && us <= (op.to === null ? D.end : op.to) + slack);
  if (!op) return null;
  const attempts = op.attempts.map(attempt => {
    const request = attempt.request ? ` as request ${attempt.request}` : "";
    return `sent at ${exactMs(attempt.from)} ms to n${attempt.node}${request}: ${attempt.response || "no response"}`;
  });
  const illegal = !op.illegal ? "" : isRun ? " NO LINEARIZATION EXPLAINS THIS RESPONSE." : " It belongs to the contradiction.";
  const after = op.state ? ` Linearized at ${exactMs(op.linearization_us)} ms; state after it: ${op.state}.` : "";
  const name = op.operation ? `operation ${op.operation}` : isRun ? "final read" : `operation ${op.op}`;
  return { title: `c${op.client}, ${name}: ${op.call}`, text: `${op.response}.${illegal}${after} ${attempts.join("; ")}`, us: op.from, item: op };
}

function laneTooltip(box, us, py) {
  const { lane } = box, slack = (state.to - state.from) / width * 3;
  const hit = box.faults.find(({ fault, row }) => py >= box.faultsAt + row * 14 && py < box.faultsAt + row * 14 + 13 && us >= fault.from - slack && us <= fault.to + slack);
  if (hit) return { title: `${hit.fault.name}, ${exactMs(hit.fault.from)} to ${exactMs(hit.fault.to)} ms`, text: hit.fault.description, us: hit.fault.from };
  const [group, spans] = box.groups[Math.floor((py - box.groupsAt) / GROUP_ROW)] || [];
  if (spans) {
    const span = spans.find(span => span.from <= us && us <= span.to);
    return span ? { title: `n${lane.node} in s${group}`, text: `${span.state} in term ${span.term}`, us: span.from } : null;
  }
  if (py >= box.syncsAt) {
    const table = lane.tables.find(([at]) => Math.abs(at - us) <= slack * 1.5);
    if (table) return { title: `n${lane.node} ${table[1] ? "creates a table" : "removes a compacted table"}`, text: table[2], us: table[0] };
    const sync = lane.syncs.find(([from, to]) => us >= from - slack && us <= to + slack);
    if (sync) return { title: `n${lane.node}: ${sync[0] === sync[1] ? "directory sync" : "sync"}`, text: `duration ${exactMs(sync[1] - sync[0])} ms`, us: sync[0] };
  }
  const span = latest(lane.spans, us, span => span.from);
  const step = latest(lane.progress, us, step => step[0]);
  const progress = step ? `last log index ${step[1]}, commit index ${step[2]}, applied index ${step[3]}` : "no log yet";
  return span ? { title: `n${lane.node}: ${span.state}, term ${span.term}, since ${exactMs(span.from)} ms`, text: progress, us } : null;
}

/** Shows the tooltip near a point, or hides it if there is none. */
function showTooltip(found, px, py) {
  const tip = $("tip");
  tip.hidden = !found;
  if (!found) return;
  tip.replaceChildren(el("b", {}, found.title), el("br"), `${exactMs(found.us)} ms: ${found.text}`);
  const stage = $("stage").getBoundingClientRect(), own = tip.getBoundingClientRect();
  tip.style.left = Math.max(4, Math.min(px + 14, stage.width - own.width - 6)) + "px";
  tip.style.top = Math.max(4, py + 64 + own.height > stage.height ? py + 36 - own.height : py + 62) + "px";
}

function listenToTimeline() {
  const canvas = $("canvas");
  let drag = null;
  canvas.addEventListener("wheel", event => {
    event.preventDefault();
    if (event.shiftKey || Math.abs(event.deltaX) > Math.abs(event.deltaY)) pan((event.deltaX || event.deltaY) / 1200);
    else zoom(Math.exp(event.deltaY / 500), timeAt(event.offsetX));
  }, { passive: false });
  canvas.addEventListener("pointerdown", event => {
    drag = { at: event.offsetX, from: state.from, to: state.to, moved: false };
    canvas.setPointerCapture(event.pointerId);
  });
  canvas.addEventListener("pointermove", event => {
    if (drag) {
      const by = (event.offsetX - drag.at) / (width - GUTTER - PAD) * (drag.to - drag.from);
      drag.moved = drag.moved || Math.abs(event.offsetX - drag.at) > 3;
      if (drag.moved) { $("tip").hidden = true; showRange(drag.from - by, drag.to - by); }
      return;
    }
    state.cursor = event.offsetX >= GUTTER ? timeAt(event.offsetX) : null;
    const found = tooltipAt(event.offsetX, event.offsetY);
    state.pinned = found && found.item ? found.item : null;
    showTooltip(found, event.offsetX, event.offsetY);
    requestDraw();
    followTimeline();
  });
  canvas.addEventListener("pointerup", event => {
    if (drag && !drag.moved) moveCursor(timeAt(event.offsetX));
    drag = null;
  });
  canvas.addEventListener("pointerleave", () => { $("tip").hidden = true; state.pinned = null; requestDraw(); });
  canvas.addEventListener("dblclick", event => zoom(0.3, timeAt(event.offsetX)));
  canvas.addEventListener("keydown", key => {
    const actions = { ArrowLeft: () => pan(-0.15), ArrowRight: () => pan(0.15), "+": () => zoom(0.7), "=": () => zoom(0.7), "-": () => zoom(1.4),
      0: showAll, f: showFailure, n: () => stepKeyEvent(1), p: () => stepKeyEvent(-1), Escape: () => { $("tip").hidden = true; } };
    if (actions[key.key] && !key.ctrlKey && !key.metaKey) { actions[key.key](); key.preventDefault(); }
  });
  const overview = $("overview");
  const jump = event => {
    const us = (event.offsetX - GUTTER) / (width - GUTTER - PAD) * D.end, half = (state.to - state.from) / 2;
    showRange(us - half, us + half);
  };
  overview.addEventListener("pointerdown", event => { overview.setPointerCapture(event.pointerId); jump(event); });
  overview.addEventListener("pointermove", event => { if (event.buttons) jump(event); });
  window.addEventListener("resize", requestDraw);
}

function showTools() {
  const container = $("tools");
  const button = (text, title, act) => container.append(el("button", { type: "button", title, onclick: act }, text));
  button("Failure", "show the failure (f)", showFailure);
  button("Whole run", "show the whole run (0)", showAll);
  button("+", "zoom in (+ or wheel)", () => zoom(0.6));
  button("−", "zoom out (- or wheel)", () => zoom(1.6));
  const toggle = (text, read, set) => container.append(el("label", {},
    el("input", { type: "checkbox", ...(read() ? { checked: "" } : {}), onchange: event => { set(event.target.checked); requestDraw(); } }), text));
  const used = new Set(messages.map(message => message.group));
  for (const [group, name] of MESSAGE_GROUPS) {
    if (used.has(group)) toggle(name, () => state.shown[group], on => { state.shown[group] = on; });
  }
  if (isRun) toggle("lost messages", () => state.shown.lost, on => { state.shown.lost = on; });
  const parts = [["faults", "faults"], ["clients", "clients"], ...(isRun ? [["progress", "log progress"], ["syncs", "syncs and tables"]] : [])];
  for (const [field, name] of parts) {
    toggle(name, () => state[field], on => { state[field] = on; });
  }
  container.append(el("span", { class: "gap" }), el("span", { id: "status", class: "soft", role: "status" }));
}

function showLegend() {
  const swatch = (colour, extra) => el("svg", { width: 18, height: 12 }, el("rect", { x: 0, y: 1, width: 18, height: 10, fill: colour, ...extra }));
  const line = (colour, dash) => el("svg", { width: 22, height: 12 }, el("line", { x1: 0, y1: 6, x2: 22, y2: 6, stroke: colour, "stroke-width": 2, "stroke-dasharray": dash || null }));
  const add = (sign, text) => $("legend").append(el("span", {}, sign, text));
  add(swatch("var(--fault)"), "fault");
  if (isRun) {
    add(swatch("var(--leader)"), "leader");
    add(swatch("var(--candidate)"), "candidate");
    add(swatch("var(--follower)"), "follower");
    add(swatch("none", { stroke: "var(--down)", "stroke-dasharray": "2 2" }), "down");
    add(line("var(--append)"), "append");
    add(line("var(--vote)"), "vote");
    add(line("var(--heartbeat)", "3 3"), "heartbeat");
    add(line("var(--read)", "6 2"), "read index");
    add(el("span", {}, "×"), "lost message");
    add(line("var(--last)"), "last log index (durable)");
    add(line("var(--commit)"), "commit index");
    add(line("var(--applied)", "2 2"), "applied index");
    add(swatch("var(--sync)"), "sync");
    add(el("span", {}, "△▼"), "table created, removed after compaction");
  }
  add(swatch("var(--ok)"), "write done");
  add(swatch("var(--ok-soft)"), "read done");
  add(swatch("none", { stroke: "var(--failed)" }), "not done");
  add(swatch("none", { stroke: "var(--unknown)", "stroke-width": 2 }), "unknown");
  add(el("span", {}, "◇"), "linearization point");
}
