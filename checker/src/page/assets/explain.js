// The explanation of a recorded history: its sentence, its operations side by side, and a cycle of dependencies as a graph.

/** The operations of the contradiction, each with its key event. */
const cited = isRun ? [] : keyEvents.map(event => ({ event, op: D.operations.find(op => op.op === event.op) }));

/** The operations that the timeline opens on: those of the contradiction, or else the last ones. */
const opening = isRun ? [] : cited.length ? cited.map(({ op }) => op) : D.operations.slice(-40);

function showExplanation() {
  const result = D.result;
  $("headline").append(el("h1", {}, el("span", { class: result.failed ? "badge" : result.oracle === "undecided" ? "badge open" : "badge passed" }, result.oracle), result.title));
  const card = el("div", { class: result.cycle.length ? "card" : "card wide" }, el("p", { id: "sentence" }, result.sentence || result.message));
  if (cited.length && cited[0].event.number > 1) {
    card.append(el("p", { class: "soft" }, `${cited[0].event.number - 1} earlier operations belong to the contradiction; --output json lists them.`));
  }
  if (cited.length) card.append(citedOperations(), el("p", { class: "soft" }, "The bars show which operations overlap, not how long they took."));
  card.append(el("p", { class: "soft" }, `${result.property} (${result.reference})`));
  $("result").classList.add("recorded");
  $("result").append(card, result.cycle.length ? el("div", { class: "card" }, el("h3", {}, "Each must precede the next"), cycleGraph()) : "");
}

/** One row for each operation. Its bar places invocation and completion by their rank, so that all are in view. */
function citedOperations() {
  const end = ({ op }) => op.result === "Unknown" || op.to === null ? Infinity : op.to;
  const times = [...new Set(cited.flatMap(one => [one.op.from, end(one)]))].sort((a, b) => a - b);
  const share = (us, part) => 100 * (times.indexOf(us) + part) / times.length;
  const row = one => {
    const { event, op } = one, left = share(op.from, 0.2), go = () => { showOperations([op], 3); moveCursor(event.us); };
    const bar = el("span", { class: "bar " + op.result, style: `left:${left}%;width:${share(end(one), 0.8) - left}%` });
    return el("div", { class: "pair cited", tabindex: "0", onclick: go, onkeydown: key => key.key === "Enter" && go() }, badge(event),
      el("span", {}, el("b", {}, event.lane + " "), event.text),
      el("span", { class: "track", title: `${exactMs(op.from)} to ${op.to === null ? "?" : exactMs(op.to)} ms` }, bar));
  };
  return el("div", {}, ...cited.map(row));
}

/** The transactions of the cycle on a ring, with an arrow for each dependency. */
function cycleGraph() {
  const { cycle } = D.result, radius = Math.max(62, cycle.length * 13), half = radius + 34, gap = 21 / radius;
  const point = (angle, distance = radius) => [-distance * Math.cos(angle), -distance * Math.sin(angle)];
  const svg = el("svg", { id: "cycle", viewBox: `${-half} ${-half} ${2 * half} ${2 * half}`, role: "img", "aria-label": D.result.sentence });
  const list = el("div", {});
  cycle.forEach(([kind, reason], index) => {
    const [from, to] = [index, index + 1].map(at => 2 * Math.PI * at / cycle.length), [cx, cy] = point(from), [x, y] = point((from + to) / 2, radius + 18);
    const base = to - gap - 9 / radius;
    svg.append(
      el("path", { class: "edge " + kind, d: `M${point(from + gap)} A${radius} ${radius} 0 0 1 ${point(base)}` }),
      el("path", { class: "head", d: `M${point(to - gap)} L${point(base, radius + 5)} L${point(base, radius - 5)}Z` }),
      el("text", { x, y }, kind), el("circle", { cx, cy, r: 16 }), el("text", { class: "node", x: cx, y: cy }, String(index + 1)));
    list.append(el("p", {}, el("b", {}, kind + " "), reason));
  });
  return el("div", {}, svg, list);
}

/** Shows some operations in the timeline, with a margin of this share on both sides. */
function showOperations(operations, share) {
  const from = Math.min(...operations.map(op => op.from)), to = Math.max(...operations.map(op => op.to === null ? op.from : op.to));
  const margin = Math.max(to - from, SPAN_MIN) * share;
  showRange(from - margin, to + margin);
}

/** Draws the state from each linearization point to the next one. */
function drawStates(pen, box) {
  write(pen, "state", 10, box.middle, { size: 12, weight: 700 });
  for (let at = Math.max(0, search(D.states, state.from, ([us]) => us) - 1); at < D.states.length && D.states[at][0] <= state.to; at++) {
    const [us, text] = D.states[at], seen = visible(us, at + 1 < D.states.length ? D.states[at + 1][0] : Math.max(us, D.result.us));
    if (!seen) continue;
    pen.fillStyle = colours.follower;
    pen.fillRect(seen[0], box.top, Math.max(1, seen[1] - 1), 20);
    if (seen[1] > 14) write(pen, text, seen[0] + 4, box.middle + 0.5, { colour: colours["on-follower"], most: seen[1] - 7 });
  }
}
