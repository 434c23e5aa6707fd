// The parts of the page that are text: result, sequence of events, plan, and the chart of the likelihood.

function badge(event) {
  return el("span", { class: event.contradicts ? "number contradicts" : "number" }, String(event.number));
}

function showResult() {
  const result = D.result;
  const mark = result.failed ? el("span", { class: "badge" }, result.oracle) : el("span", { class: "badge passed" }, "passed");
  const headline = result.failed ? `Seed ${D.seed} violates: ${result.title}` : `Seed ${D.seed}`;
  $("headline").append(el("h1", {}, mark, headline));
  if (result.failed) {
    const details = result.message.slice(result.headline.length).trim();
    $("headline").append(el("p", { id: "wrong-answer" }, result.headline));
    $("result").append(
      el("div", { class: "card" },
        el("h3", {}, "Violated property"), el("p", {}, result.property), el("p", { class: "soft" }, "Source: " + result.reference),
        ...details ? [el("h3", { style: "margin-top:8px" }, "Details of the oracle"), el("pre", {}, details)] : []),
      keyEvents.length ? contradiction() : "");
  }
  const commands = el("div", { class: "commands" });
  for (const [purpose, command] of D.commands) {
    const copy = () => navigator.clipboard && navigator.clipboard.writeText(command);
    commands.append(el("span", {}, el("span", { class: "soft" }, purpose + ": "),
      el("button", { class: "copy", type: "button", title: "Copy", onclick: copy }, command)));
  }
  if (D.other_page) commands.append(el("a", { href: D.other_page[1] }, D.other_page[0]));
  $("result").append(commands);
}

function contradiction() {
  const contradicting = keyEvents.filter(event => event.contradicts);
  const headings = ["Event that shows the violation", "Event that shows the violation", "Two events that contradict each other"];
  const card = el("div", { class: "card" }, el("h3", {}, headings[contradicting.length] || "Events that contradict each other"));
  const add = event => card.append(el("div", { class: "pair", onclick: () => moveCursor(event.us) }, badge(event),
    el("span", {}, el("b", {}, `${labelOf(event.lane)}, ${ms(event.us)} ms: `), event.text)));
  contradicting.forEach(add);
  const context = keyEvents.filter(event => !event.contradicts);
  if (context.length) card.append(el("h3", { style: "margin-top:8px" }, "Related events"));
  context.slice(0, 6).forEach(add);
  return card;
}

function showSequence() {
  if (!D.result.sequence.length) {
    $("sequence").append(el("li", {}, el("span", {}), el("span", {}), el("span", {}), el("span", {}, "No violation.")));
  }
  for (const step of D.result.sequence) {
    const event = keyEvents[step.key_event - 1];
    const go = () => moveCursor(step.us);
    $("sequence").append(el("li", { class: step.kind, tabindex: "0", onclick: go, onkeydown: key => key.key === "Enter" && go() },
      el("span", { class: "at" }, ms(step.us) + " ms"), el("span", { class: "lane" }, labelOf(step.lane)),
      event ? badge(event) : el("span", {}), el("span", {}, step.text)));
  }
}

/** Hides the parts of the page that only a simulated run has. */
function hideRunParts() {
  for (const id of ["sequence", "settings"]) $(id).closest("section").hidden = true;
  $("likelihood").closest("section").hidden = true;
  if (D.omitted.length) $("omitted").append("Omitted to limit the size of this page: " + D.omitted.join("; ") + ".");
}

function showPlan() {
  for (const [name, value] of D.settings) $("settings").append(el("dt", {}, name), el("dd", {}, value));
  const injected = new Set(D.injected.map(fault => fault.index));
  D.faults.forEach((fault, index) => {
    const text = `${fault.name}: ${fault.description}; ${fault.when}${fault.until}`;
    $("faults").append(el("li", { class: injected.has(index) ? null : "not-injected" }, text + (injected.has(index) ? "" : " (not injected)")));
  });
  if (!D.faults.length) $("faults").append(el("p", {}, "No faults."));
  if (D.omitted.length) $("omitted").append("Omitted to limit the size of this page: " + D.omitted.join("; ") + ". The file trace.jsonl contains all events.");
}

/** The 95 % confidence interval of a share (Wilson). */
function wilson(hits, runs) {
  const z = 1.96, share = hits / runs, spread = z * Math.sqrt(share * (1 - share) / runs + z * z / (4 * runs * runs));
  const middle = share + z * z / (2 * runs), scale = 1 + z * z / runs;
  return [(middle - spread) / scale, (middle + spread) / scale];
}

function showLikelihood() {
  const curve = D.likelihood;
  if (!curve || !curve.points.length) {
    const command = D.commands.find(([, text]) => text.includes("--likelihood"));
    $("likelihood").append(el("p", { class: "soft" }, "Not measured. This command repeats the run about 160 times: ", el("code", {}, command ? command[1] : "")));
    return;
  }
  const width = 640, height = 240, left = 44, bottom = 30, top = 12, right = 12;
  const last = curve.points[curve.points.length - 1].ms;
  const first = curve.points[0].ms;
  const x = ms => left + (ms - first) / Math.max(1, last - first) * (width - left - right);
  const y = share => top + (1 - share) * (height - top - bottom);
  const svg = el("svg", { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": "Share of repeated runs that fail, by the time from which random choices differ" });
  if (curve.inevitable_ms !== null) {
    svg.append(el("rect", { x: x(curve.inevitable_ms), y: top, width: Math.max(2, width - right - x(curve.inevitable_ms)), height: height - top - bottom, fill: "var(--wrong)", opacity: 0.16 }));
  }
  for (const share of [0, 0.5, 1]) {
    svg.append(el("line", { x1: left, x2: width - right, y1: y(share), y2: y(share), stroke: "var(--line)" }),
      el("text", { x: left - 6, y: y(share) + 4, "text-anchor": "end" }, `${share * 100} %`));
  }
  for (let part = 0; part <= 4; part++) {
    const ms = first + (last - first) * part / 4;
    svg.append(el("text", { x: x(ms), y: height - 10, "text-anchor": part === 4 ? "end" : "middle" }, `${Math.round(ms).toLocaleString("en")} ms`));
  }
  const line = curve.points.map((point, index) => `${index ? "L" : "M"}${x(point.ms)} ${y(point.same / curve.runs_each)}`).join("");
  svg.append(el("path", { d: line, fill: "none", stroke: "var(--wrong)", "stroke-width": 2 }));
  for (const point of curve.points) {
    const [low, high] = wilson(point.same, curve.runs_each);
    svg.append(el("line", { x1: x(point.ms), x2: x(point.ms), y1: y(low), y2: y(high), stroke: "var(--wrong)", opacity: 0.35 }),
      el("circle", { cx: x(point.ms), cy: y(point.same / curve.runs_each), r: 3.5, fill: "var(--wrong)" }));
  }
  $("likelihood").append(svg, el("p", {}, explainLikelihood(curve)));
}

function explainLikelihood(curve) {
  const method = `Each point repeats the run ${curve.runs_each} times: identical up to that time, with other random choices afterwards and the same faults. The line is the share of runs that fail with ${D.result.oracle}; the bars are 95 % confidence intervals.`;
  if (curve.inevitable_ms === null) return "Some runs passed even when they diverged just before the failure: it depends on chance until the end. " + method;
  if (curve.inevitable_ms === curve.points[0].ms) return "Every run failed: the plan alone causes the failure. " + method;
  return `Every run that diverged at ${curve.inevitable_ms.toLocaleString("en")} ms or later failed: the cause lies just before that time. ` + method;
}
