// Figures with a line of their last hour.

/** The size of a line, and the least time that it covers in seconds. */
const CHART = { width: 240, height: 44, seconds: 30 };

/**
 * Returns a tile with the latest value of a series and its line. `values` are numbers, or null for none; `ages` their ages in
 * seconds. While the pointer is on the line, the tile shows the value at that time.
 */
function figure({ title, values, ages, format, detail }) {
  const highest = Math.max(...values.filter(isPresent), 0);
  const span = Math.max(ages[0] ?? 0, CHART.seconds);
  const x = (at) => CHART.width * (1 - ages[at] / span);
  const y = (value) => CHART.height - 2 - (highest > 0 ? (value / highest) * (CHART.height - 6) : 0);
  const number = h("strong", {});
  const note = h("small", {});
  const marker = svg("line", { class: "marker", y1: 0, y2: CHART.height, visibility: "hidden" });
  const select = (at, when) => {
    number.textContent = isPresent(values[at]) ? format(values[at]) : "–";
    note.textContent = when ?? detail;
  };
  const move = (event) => {
    const box = drawing.getBoundingClientRect();
    const wanted = ((event.clientX - box.left) / box.width) * CHART.width;
    const at = values.reduce((best, _, at) => (Math.abs(x(at) - wanted) < Math.abs(x(best) - wanted) ? at : best), 0);
    for (const name of ["x1", "x2"]) marker.setAttribute(name, x(at));
    marker.setAttribute("visibility", "visible");
    select(at, `${formatSeconds(Math.round(ages[at]))} ago`);
  };
  const leave = () => {
    marker.setAttribute("visibility", "hidden");
    select(values.length - 1);
  };
  const lines = segments(values).map((segment) => {
    const points = segment.map((at) => `${x(at).toFixed(1)},${y(values[at]).toFixed(1)}`);
    const area = `${x(segment[0]).toFixed(1)},${CHART.height} ${points.join(" ")} ${x(segment.at(-1)).toFixed(1)},${CHART.height}`;
    return [svg("polygon", { points: area }), svg("polyline", { points: points.join(" ") })];
  });
  const size = { viewBox: `0 0 ${CHART.width} ${CHART.height}`, preserveAspectRatio: "none" };
  const drawing = svg("svg", { ...size, "aria-hidden": "true", pointermove: move, pointerleave: leave }, lines, marker);
  select(values.length - 1);
  const axis = (name, ...labels) => h("div", { class: `axis ${name}` }, labels.map((label) => h("small", {}, label)));
  const scale = axis("values", highest > 0 ? format(highest) : "", "0");
  const times = axis("times", `${formatSeconds(Math.round(span))} ago`, "now");
  return h("div", { class: "figure panel" }, h("span", {}, title), number, note, h("div", { class: "chart" }, scale, drawing, times));
}

/** Returns the indexes of consecutive values, as a list for each part without gaps. */
function segments(values) {
  const found = [];
  values.forEach((value, at) => {
    if (!isPresent(value)) return;
    if (at === 0 || !isPresent(values[at - 1])) found.push([]);
    found.at(-1).push(at);
  });
  return found;
}

/** Returns a bar that is filled by `part`, from 0 to 1. */
function meter(part, level = "") {
  const fill = h("i", {});
  fill.style.width = `${Math.min(Math.max(part, 0), 1) * 100}%`;
  return h("span", { class: `meter ${level}`, "aria-hidden": "true" }, fill);
}
