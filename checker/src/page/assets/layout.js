// The layout of the timeline: positions of lanes, messages and callouts, and drawing primitives.

const GUTTER = 104, TOP = 26, PAD = 12, GROUP_ROW = 13;
const state = {
  from: 0, to: Math.max(1, D.end), cursor: null, pinned: null,
  shown: { append: true, vote: true, heartbeat: false, read: false, other: true, lost: true },
  faults: true, syncs: isRun, progress: isRun, clients: true,
};

/** Assigns each fault of a lane to a row so that faults do not overlap. */
function stack(faults, rowsMax) {
  const ends = [];
  return faults.map(fault => {
    let row = ends.findIndex(end => end <= fault.from);
    if (row < 0) row = Math.min(ends.length, rowsMax - 1);
    ends[row] = fault.to;
    return { fault, row };
  });
}

/** The operations of a client by row. In a simulated run it may have several at a time, which must not hide each other. */
function rowsOfClient(client) {
  const own = D.operations.filter(op => op.client === client), rows = [];
  if (!isRun) return [own];
  const spans = own.map(op => ({ op, from: op.from, to: op.to === null ? Infinity : op.to })).sort((a, b) => a.from - b.from);
  for (const { fault: { op }, row } of stack(spans, 8)) (rows[row] ||= []).push(op);
  return rows;
}

/** The boxes of the lanes. Their heights do not depend on the visible time range, so lanes keep their positions. */
let lanes = [], clientLanes = [], stateLane = null, height = 0, callouts = [];
function layOut() {
  let y = TOP + calloutRows() * CALLOUT + 8;
  lanes = D.lanes.map(lane => {
    const faults = state.faults ? stack(D.injected.filter(fault => fault.nodes.includes(lane.node)), 3) : [];
    const rows = faults.reduce((most, { row }) => Math.max(most, row + 1), 0);
    const box = { lane, name: isRun ? "n" + lane.node : "faults", faults, top: y, faultsAt: y, bandAt: y + rows * 14 + 2 };
    box.middle = box.bandAt + 10;
    box.progressAt = box.bandAt + 23;
    box.syncsAt = box.progressAt + (state.progress ? 26 : 0);
    box.groupsAt = box.syncsAt + (state.syncs ? 8 : 2);
    box.groups = lane.groups || [];
    y = box.bottom = box.groupsAt + box.groups.length * GROUP_ROW;
    y += 17;
    return box;
  });
  if (!isRun && D.states.length) {
    stateLane = { top: y, middle: y + 10, bottom: y + 20 };
    y += 25;
  }
  const all = [...opening.map(op => op.client), ...D.operations.map(op => op.client).sort((a, b) => a - b)];
  const clients = state.clients ? [...new Set(all)] : [];
  y += clients.length ? 4 : 0;
  clientLanes = clients.flatMap(rowsOfClient).map(operations => {
    const client = operations[0].client;
    const box = { client, name: "c" + client, operations, top: y, middle: y + 10, bottom: y + 20 };
    y += 25;
    return box;
  });
  height = y + 8;
}

const CALLOUT = 42;
let rowsOfCallouts = null;
const calloutRows = () => rowsOfCallouts === null ? 0 : rowsOfCallouts;

let width = 0;
const x = us => GUTTER + (us - state.from) / (state.to - state.from) * (width - GUTTER - PAD);
const timeAt = px => state.from + (px - GUTTER) / (width - GUTTER - PAD) * (state.to - state.from);
const laneOf = name => lanes.find(lane => lane.name === name) || clientLanes.find(lane => lane.name === name);

/** Sizes a canvas to its container and clears it. Returns its drawing context and its width. */
function prepare(canvas, tall) {
  const scale = window.devicePixelRatio || 1, wide = canvas.parentElement.clientWidth;
  canvas.style.height = tall + "px";
  if (canvas.width !== Math.round(wide * scale) || canvas.height !== Math.round(tall * scale)) {
    canvas.width = Math.round(wide * scale);
    canvas.height = Math.round(tall * scale);
  }
  const pen = canvas.getContext("2d");
  pen.setTransform(scale, 0, 0, scale, 0, 0);
  pen.clearRect(0, 0, wide, tall);
  return [pen, wide];
}

const SANS = 'system-ui, "Segoe UI", "Liberation Sans", "DejaVu Sans", sans-serif';
/** Draws text, shortened to the width `most`. */
function write(pen, text, left, top, { size = 11, weight = 400, colour = colours.ink, align = "left", most = Infinity } = {}) {
  pen.font = `${weight} ${size}px ${SANS}`;
  pen.fillStyle = colour;
  pen.textAlign = align;
  pen.textBaseline = "middle";
  let shown = text, kept = text.length;
  while (kept > 0 && pen.measureText(shown).width > most) {
    kept = Math.floor(kept * 0.9) - 1;
    shown = text.slice(0, Math.max(0, kept)) + "…";
  }
  // One or two characters are not readable text.
  if (kept < 3 && kept < text.length) return;
  pen.fillText(shown, left, top);
}

/** Fills a rectangle with diagonal lines. */
function hatch(pen, left, top, wide, tall, colour, step = 6) {
  pen.save();
  pen.beginPath();
  pen.rect(left, top, wide, tall);
  pen.clip();
  pen.strokeStyle = colour;
  pen.lineWidth = 1.4;
  pen.beginPath();
  for (let at = left - tall - (left % step); at < left + wide; at += step) {
    pen.moveTo(at, top + tall);
    pen.lineTo(at + tall, top);
  }
  pen.stroke();
  pen.restore();
}

/** The visible part of a time span, as [left, width] in pixels; null if there is none. */
function visible(from, to, least = 1) {
  if (to < state.from || from > state.to) return null;
  const left = Math.max(GUTTER, x(Math.max(from, state.from)));
  return [left, Math.max(least, x(Math.min(to, state.to)) - left)];
}

/** The smallest and the largest log index of all nodes in the visible time range. */
function progressRange() {
  let low = Infinity, high = 0;
  for (const { lane } of lanes) {
    const first = Math.max(0, search(lane.progress, state.from, step => step[0]) - 1);
    const end = search(lane.progress, state.to, step => step[0]);
    for (let at = first; at < end; at++) {
      low = Math.min(low, lane.progress[at][3]);
      high = Math.max(high, lane.progress[at][1], lane.progress[at][2]);
    }
  }
  return [Math.min(low, high), high];
}

/** The messages to draw: those of the selected groups in the visible time range, thinned out if there are many. */
let hiddenMessages = 0;
function visibleMessages() {
  const wanted = messages.filter(message => {
    const ends = message.received < 0 ? message.sent : message.received;
    return message.sent <= state.to && ends >= state.from && state.shown[message.group] && (message.received >= 0 || state.shown.lost);
  });
  const most = 2500, every = Math.ceil(wanted.length / most);
  hiddenMessages = 0;
  if (every <= 1) return wanted;
  const kept = wanted.filter((message, index) => message.group === "vote" || index % every === 0);
  hiddenMessages = wanted.length - kept.length;
  return kept;
}

/** The end points of a message's arrow: [x1, y1, x2, y2, is lost]; null if a lane is hidden. */
function arrowOf(message) {
  const from = laneOf("n" + message.from), to = laneOf("n" + message.to);
  if (!from || !to) return null;
  const down = to.top > from.top;
  const start = [x(message.sent), down ? from.bandAt + 20 : from.bandAt], goal = down ? to.bandAt : to.bandAt + 20;
  if (message.received >= 0) return [...start, x(message.received), goal, false];
  // A lost message ends between the lanes.
  const flight = Math.max(12, (width - GUTTER) * 0.008);
  return [...start, start[0] + flight, start[1] + (goal - start[1]) * 0.4, true];
}

/** Wraps text into at most two lines. */
function wrap(pen, text, most) {
  pen.font = `400 11.5px ${SANS}`;
  const lines = [""];
  for (const word of text.split(" ")) {
    const longer = lines[lines.length - 1] + (lines[lines.length - 1] ? " " : "") + word;
    if (pen.measureText(longer).width <= most) lines[lines.length - 1] = longer;
    else if (lines.length < 2) lines.push(word);
    else { lines[1] += "…"; break; }
  }
  return lines;
}

/** Places the callouts of the visible key events, each as close to its event as possible without overlap. */
function placeCallouts() {
  const rows = [], wide = Math.min(310, (width - GUTTER) / 3.2);
  return keyEvents.filter(keyEvent => keyEvent.us >= state.from && keyEvent.us <= state.to).map(keyEvent => {
    const point = x(keyEvent.us);
    let start = Math.max(GUTTER, Math.min(point - 20, width - PAD - wide));
    let row = rows.findIndex(end => end <= start);
    if (row < 0 && rows.length < 4) row = rows.length;
    if (row < 0) {
      row = rows.indexOf(Math.min(...rows));
      start = Math.min(rows[row], width - PAD - wide);
    }
    rows[row] = start + wide + 8;
    return { keyEvent, point, start, row, wide, top: TOP + row * CALLOUT };
  });
}
