// Draws the timeline and the overview.

function drawAxis(pen) {
  const span = state.to - state.from, wanted = span / Math.max(2, (width - GUTTER) / 110);
  const power = 10 ** Math.floor(Math.log10(Math.max(1, wanted)));
  const step = [1, 2, 5, 10].map(factor => factor * power).find(size => size >= wanted) || power * 10;
  pen.strokeStyle = colours.line;
  pen.lineWidth = 1;
  for (let us = Math.max(0, Math.ceil(state.from / step) * step); us <= state.to; us += step) {
    pen.beginPath();
    pen.moveTo(x(us), TOP - 6);
    pen.lineTo(x(us), height);
    pen.stroke();
    const digits = step >= 1000 ? 0 : step >= 100 ? 1 : step >= 10 ? 2 : 3;
    write(pen, (us / 1000).toLocaleString("en", { minimumFractionDigits: digits, maximumFractionDigits: digits }) + " ms", x(us), 10, { colour: colours.soft, align: "center" });
  }
  if (D.healed !== null && D.healed >= state.from && D.healed <= state.to) {
    pen.setLineDash([2, 4]);
    pen.strokeStyle = colours.soft;
    pen.beginPath();
    pen.moveTo(x(D.healed), TOP);
    pen.lineTo(x(D.healed), height);
    pen.stroke();
    pen.setLineDash([]);
    write(pen, "all faults ended", x(D.healed) + 4, TOP + calloutRows() * CALLOUT + 2, { colour: colours.soft });
  }
}

function drawSpans(pen, box) {
  for (const span of box.lane.spans) {
    const seen = visible(span.from, span.to);
    if (!seen) continue;
    const [left, wide] = seen, top = box.bandAt;
    pen.fillStyle = colours[span.state];
    if (span.state === "down") {
      hatch(pen, left, top, wide, 20, colours.down, 7);
      pen.strokeStyle = colours.down;
      pen.strokeRect(left + 0.5, top + 0.5, Math.max(0, wide - 1), 19);
      if (wide > 46) {
        pen.fillStyle = colours.card;
        pen.fillRect(left + 3, top + 3, 37, 14);
        write(pen, "down", left + 6, top + 10.5, { weight: 600 });
      }
      continue;
    }
    pen.fillRect(left, top, Math.max(1, wide - 0.5), 20);
    const ink = colours["on-" + span.state] || colours.ink;
    const role = span.state === "running" ? "running" : wide > 92 ? `${span.state} · term ${span.term}` : "t" + span.term;
    const text = span.state !== "starting" ? role : D.group > 0 ? "no replica" : "starting";
    if (wide > 30) write(pen, text, left + 6, top + 10.5, { size: 12, weight: span.state === "leader" ? 700 : 500, colour: ink, most: wide - 10 });
  }
}

/** The roles of a node in the other Raft groups, a thin bar for each. */
function drawGroups(pen, box) {
  box.groups.forEach(([, spans], row) => {
    const top = box.groupsAt + row * GROUP_ROW + 2;
    for (const span of spans) {
      const seen = visible(span.from, span.to);
      if (!seen) continue;
      const [left, wide] = seen;
      pen.fillStyle = colours[span.state];
      pen.fillRect(left, top, Math.max(1, wide - 0.5), GROUP_ROW - 2);
      if (wide > 30) write(pen, wide > 92 ? `${span.state} · term ${span.term}` : "t" + span.term, left + 6, top + 6, { size: 9, colour: colours["on-" + span.state] || colours.ink });
    }
  });
}

function drawFaults(pen, box) {
  for (const { fault, row } of box.faults) {
    const seen = visible(fault.from, fault.to, 3);
    if (!seen) continue;
    const [left, wide] = seen, top = box.faultsAt + row * 14;
    pen.fillStyle = colours.fault;
    pen.fillRect(left, top, wide, 12);
    write(pen, fault.name, left + 4, top + 6.5, { size: 10.5, weight: 600, colour: colours["on-fault"], most: wide - 6 });
    if (wide < 28) write(pen, fault.name, left + wide + 3, top + 6.5, { size: 10.5, weight: 600, colour: colours.fault });
    if (fault.kind === "pause") hatch(pen, left, box.bandAt, wide, 20, colours.fault, 5);
  }
}

function drawProgress(pen, box) {
  const steps = box.lane.progress;
  if (!steps.length) return;
  const first = Math.max(0, search(steps, state.from, step => step[0]) - 1);
  const end = search(steps, state.to, step => step[0]);
  const [low, high] = progressRange();
  const y = value => box.progressAt + 23 - 21 * Math.max(0, value - low) / Math.max(1, high - low);
  pen.save();
  pen.beginPath();
  pen.rect(GUTTER, box.progressAt - 1, width - GUTTER - PAD, 26);
  pen.clip();
  for (const [field, name, thick, dash] of [[1, "last", 3, []], [2, "commit", 1.6, []], [3, "applied", 1.2, [2, 2]]]) {
    pen.strokeStyle = colours[name];
    pen.lineWidth = thick;
    pen.setLineDash(dash);
    pen.beginPath();
    for (let at = first; at < end; at++) {
      const left = Math.max(GUTTER, x(steps[at][0]));
      if (at > first) pen.lineTo(left, y(steps[at - 1][field]));
      if (at === first) pen.moveTo(left, y(steps[at][field])); else pen.lineTo(left, y(steps[at][field]));
    }
    if (end > first) pen.lineTo(width - PAD, y(steps[end - 1][field]));
    pen.stroke();
  }
  pen.restore();
}

function drawSyncs(pen, box) {
  const syncs = box.lane.syncs;
  pen.fillStyle = colours.sync;
  let free = -1;
  for (let at = search(syncs, state.from, sync => sync[1]); at < syncs.length; at++) {
    if (syncs[at][0] > state.to) break;
    const seen = visible(syncs[at][0], syncs[at][1], 1.5);
    if (!seen || seen[0] + seen[1] < free) continue;
    pen.fillRect(seen[0], box.syncsAt + 2, seen[1], 4);
    free = seen[0] + seen[1] + 0.7;
  }
  drawTables(pen, box);
}

/** Tables of the store: a triangle pointing up for a new table, and one pointing down for a removed one. */
function drawTables(pen, box) {
  const { tables } = box.lane;
  for (let at = search(tables, state.from, table => table[0]); at < tables.length && tables[at][0] <= state.to; at++) {
    const [us, created] = tables[at], middle = x(us), [tip, foot] = created ? [0, 7] : [8, 1];
    pen.fillStyle = created ? colours.card : colours.sync;
    pen.strokeStyle = colours.sync;
    pen.lineWidth = 1.2;
    pen.beginPath();
    pen.moveTo(middle, box.syncsAt + tip); pen.lineTo(middle + 4, box.syncsAt + foot); pen.lineTo(middle - 4, box.syncsAt + foot);
    pen.closePath();
    pen.fill();
    pen.stroke();
  }
}

function drawMessages(pen) {
  const drawn = visibleMessages();
  const faint = drawn.length > 900 ? 0.28 : drawn.length > 250 ? 0.5 : 0.85;
  pen.save();
  pen.beginPath();
  pen.rect(GUTTER, TOP, width - GUTTER - PAD + 4, height);
  pen.clip();
  for (const message of drawn) {
    const arrow = arrowOf(message);
    if (!arrow) continue;
    drawArrow(pen, arrow, message.group, message === state.pinned ? 1 : message.group === "vote" ? 1 : faint, message === state.pinned);
  }
  pen.restore();
}

function drawArrow(pen, [x1, y1, x2, y2, lost], group, strength, bold) {
  pen.globalAlpha = strength;
  pen.strokeStyle = pen.fillStyle = colours[group];
  pen.lineWidth = bold ? 3 : group === "vote" ? 1.8 : 1.1;
  pen.setLineDash(group === "heartbeat" ? [3, 3] : group === "read" ? [6, 2] : []);
  pen.beginPath();
  pen.moveTo(x1, y1);
  pen.lineTo(x2, y2);
  pen.stroke();
  pen.setLineDash([]);
  if (lost) {
    pen.lineWidth = 1.6;
    pen.beginPath();
    pen.moveTo(x2 - 3.5, y2 - 3.5); pen.lineTo(x2 + 3.5, y2 + 3.5);
    pen.moveTo(x2 - 3.5, y2 + 3.5); pen.lineTo(x2 + 3.5, y2 - 3.5);
    pen.stroke();
  } else if (strength > 0.4) {
    const angle = Math.atan2(y2 - y1, x2 - x1), size = bold ? 9 : 6;
    pen.beginPath();
    pen.moveTo(x2, y2);
    pen.lineTo(x2 - size * Math.cos(angle - 0.4), y2 - size * Math.sin(angle - 0.4));
    pen.lineTo(x2 - size * Math.cos(angle + 0.4), y2 - size * Math.sin(angle + 0.4));
    pen.fill();
  }
  pen.globalAlpha = 1;
}

function drawOperations(pen, box) {
  for (const [index, op] of box.operations.entries()) {
    const seen = visible(op.from, op.to === null ? D.end : op.to, 2);
    if (!seen) continue;
    const [left, wide] = seen, top = box.top, tall = 20;
    const ink = op.result === "Done" && op.writes ? colours["on-ok"] : colours.ink;
    if (op.result === "Done") {
      pen.fillStyle = op.writes ? colours.ok : colours["ok-soft"];
      pen.fillRect(left, top, wide, tall);
    } else if (op.result === "NotDone") {
      pen.strokeStyle = colours.failed;
      pen.lineWidth = 1;
      pen.strokeRect(left + 0.5, top + 0.5, Math.max(1, wide - 1), tall - 1);
    } else {
      hatch(pen, left, top, wide, tall, colours.unknown, 5);
      pen.strokeStyle = colours.unknown;
      pen.lineWidth = 1.4;
      pen.strokeRect(left + 0.5, top + 0.5, Math.max(1, wide - 1), tall - 1);
    }
    // The label of a short operation of a script follows its bar, as far as the next one leaves room.
    const next = box.operations[index + 1], room = Math.min(width, next ? x(next.from) : width) - left - wide - 8;
    if (op.is_scripted && wide < 120 && room > wide) write(pen, shortLabel(op), left + wide + 4, top + 10.5, { most: room });
    else if (wide > 24) write(pen, shortLabel(op), left + 5, top + 10.5, { size: 11, colour: ink, most: wide - 8 });
    if (op.illegal) {
      pen.strokeStyle = colours.wrong;
      pen.lineWidth = 3;
      pen.strokeRect(left - 1.5, top - 1.5, wide + 3, tall + 3);
    }
    if (op.linearization_us !== null && op.linearization_us >= state.from && op.linearization_us <= state.to) {
      const middle = x(op.linearization_us);
      pen.fillStyle = colours.card;
      pen.strokeStyle = colours.ink;
      pen.lineWidth = 1.2;
      pen.beginPath();
      pen.moveTo(middle, top + 15); pen.lineTo(middle + 3.5, top + 18.5); pen.lineTo(middle, top + 22); pen.lineTo(middle - 3.5, top + 18.5);
      pen.closePath();
      pen.fill();
      pen.stroke();
    }
  }
}

/** The requests of an operation: lines from its client to the nodes and back. */
function drawAttempts(pen, op) {
  const from = laneOf("c" + op.client);
  if (!from) return;
  for (const attempt of op.attempts) {
    const to = laneOf("n" + attempt.node);
    if (!to) continue;
    const answered = attempt.to === null ? attempt.from : attempt.to;
    pen.strokeStyle = op.illegal ? colours.wrong : colours.ink;
    pen.globalAlpha = 0.75;
    pen.lineWidth = 1.6;
    pen.setLineDash([5, 3]);
    pen.beginPath();
    pen.moveTo(x(attempt.from), from.top);
    pen.lineTo((x(attempt.from) + x(answered)) / 2, to.bandAt + 20);
    pen.lineTo(x(answered), from.top);
    pen.stroke();
    pen.setLineDash([]);
    pen.globalAlpha = 1;
  }
}

function drawViolation(pen) {
  if (!D.result.failed) return;
  const left = x(D.result.us);
  if (left < GUTTER || left > width - PAD + 1) return;
  pen.strokeStyle = colours.wrong;
  pen.lineWidth = 2;
  pen.beginPath();
  pen.moveTo(left, TOP - 6);
  pen.lineTo(left, height);
  pen.stroke();
  const text = isRun ? D.result.oracle + " violated" : D.result.oracle;
  const onLeft = left > width - 120;
  write(pen, text, left + (onLeft ? -5 : 5), height - 7, { weight: 700, colour: colours.wrong, align: onLeft ? "right" : "left" });
}

/** Key events: a number on the lane, and a callout with the text above the lanes. */
function drawKeyEvents(pen) {
  for (const callout of callouts) {
    const { keyEvent, start, top, wide, point } = callout, lane = laneOf(keyEvent.lane);
    callout.y = lane ? lane.middle : top + 36;
    callout.colour = keyEvent.contradicts ? colours.wrong : colours.ink;
    pen.strokeStyle = callout.colour;
    pen.lineWidth = keyEvent.contradicts ? 1.6 : 1;
    pen.setLineDash(keyEvent.contradicts ? [] : [2, 3]);
    pen.beginPath();
    pen.moveTo(Math.max(start + 4, Math.min(point, start + wide - 4)), top + 36);
    pen.lineTo(point, callout.y);
    pen.stroke();
    pen.setLineDash([]);
  }
  for (const { keyEvent, start, top, wide, point, y, colour } of callouts) {
    pen.fillStyle = colours.card;
    pen.strokeStyle = colour;
    pen.lineWidth = keyEvent.contradicts ? 1.6 : 1;
    pen.beginPath();
    pen.roundRect(start, top, wide, 36, 5);
    pen.fill();
    pen.stroke();
    numberAt(pen, keyEvent, start + 15, top + 18);
    wrap(pen, keyEvent.text, wide - 38).forEach((line, index, all) => {
      write(pen, line, start + 30, top + (all.length > 1 ? 11.5 : 18.5) + index * 14, { size: 11.5 });
    });
    if (laneOf(keyEvent.lane)) numberAt(pen, keyEvent, point, y);
  }
}

function numberAt(pen, keyEvent, left, top) {
  pen.fillStyle = keyEvent.contradicts ? colours.wrong : colours.card;
  pen.strokeStyle = keyEvent.contradicts ? colours.card : colours.ink;
  pen.lineWidth = 1.6;
  pen.beginPath();
  pen.arc(left, top, 10, 0, 7);
  pen.fill();
  pen.stroke();
  write(pen, String(keyEvent.number), left, top + 0.5, { size: 12, weight: 700, align: "center", colour: keyEvent.contradicts ? colours["on-wrong"] : colours.ink });
}

function drawGutter(pen) {
  const now = state.cursor === null ? state.to : state.cursor;
  pen.fillStyle = colours.card;
  pen.fillRect(0, TOP - 6, GUTTER - 3, height);
  for (const box of lanes) {
    write(pen, box.name, 10, box.bandAt + 10, { size: 14, weight: 700 });
    if (Number.isInteger(D.group)) write(pen, "s" + D.group, GUTTER - 10, box.bandAt + 10, { size: 12, colour: colours.soft, align: "right" });
    box.groups.forEach(([group], row) => {
      write(pen, "s" + group, GUTTER - 10, box.groupsAt + row * GROUP_ROW + 8, { size: 10, colour: colours.soft, align: "right" });
    });
    const step = latest(box.lane.progress, now, each => each[0]);
    if (step && state.progress) {
      ["log", "commit", "applied"].forEach((name, row) => {
        write(pen, `${name} ${step[row + 1]}`, 10, box.progressAt + 2 + row * 11, { size: 10, colour: colours.soft });
      });
    }
  }
  for (const box of clientLanes) {
    write(pen, labelOf(box.name), 10, box.middle, { size: 12, weight: 600, colour: colours.soft });
  }
}

function drawCursor(pen) {
  if (state.cursor === null || state.cursor < state.from || state.cursor > state.to) return;
  pen.strokeStyle = colours.ink;
  pen.globalAlpha = 0.45;
  pen.lineWidth = 1;
  pen.beginPath();
  pen.moveTo(x(state.cursor), 18);
  pen.lineTo(x(state.cursor), height);
  pen.stroke();
  pen.globalAlpha = 1;
}

/** Draws the timeline. */
function drawMain() {
  width = $("canvas").parentElement.clientWidth;
  callouts = placeCallouts();
  // The number of callout rows is fixed at the first drawing, so lanes keep their positions.
  if (rowsOfCallouts === null) rowsOfCallouts = callouts.reduce((most, { row }) => Math.max(most, row + 1), 0);
  layOut();
  const [pen] = prepare($("canvas"), height);
  drawAxis(pen);
  for (const box of lanes) {
    pen.fillStyle = colours.line;
    pen.globalAlpha = 0.5;
    pen.fillRect(0, box.bottom + 8, width, 1);
    pen.globalAlpha = 1;
    drawSpans(pen, box);
    drawGroups(pen, box);
    drawFaults(pen, box);
    if (state.progress) drawProgress(pen, box);
    if (state.syncs) drawSyncs(pen, box);
  }
  drawMessages(pen);
  clientLanes.forEach(box => drawOperations(pen, box));
  for (const keyEvent of keyEvents) {
    const op = keyEvent.op === null ? null : D.operations.find(op => op.op === keyEvent.op);
    if (op && keyEvent.contradicts) drawAttempts(pen, op);
  }
  if (state.pinned && state.pinned.attempts) drawAttempts(pen, state.pinned);
  drawGutter(pen);
  if (stateLane) drawStates(pen, stateLane);
  drawViolation(pen);
  drawKeyEvents(pen);
  drawCursor(pen);
}

/** Draws the overview of the whole run, with a frame around the visible time range. */
function drawOverview() {
  const [pen, wide] = prepare($("overview"), 46);
  const scale = us => GUTTER + us / Math.max(1, D.end) * (wide - GUTTER - PAD);
  write(pen, "whole run", 10, 23, { colour: colours.soft });
  const rowHeight = Math.min(8, 34 / Math.max(1, D.lanes.length));
  D.lanes.forEach((lane, index) => {
    for (const span of lane.spans) {
      pen.fillStyle = colours[span.state];
      pen.fillRect(scale(span.from), 6 + index * rowHeight, Math.max(0.6, scale(span.to) - scale(span.from)), rowHeight - 1);
    }
    pen.fillStyle = colours.fault;
    for (const fault of D.injected.filter(fault => fault.nodes.includes(lane.node))) {
      pen.fillRect(scale(fault.from), 6 + index * rowHeight, Math.max(1.5, scale(fault.to) - scale(fault.from)), Math.max(1.5, rowHeight * 0.35));
    }
  });
  if (D.likelihood) drawLikelihood(pen, scale);
  if (D.result.failed) {
    pen.fillStyle = colours.wrong;
    pen.fillRect(scale(D.result.us) - 1, 2, 2.5, 42);
  }
  const [left, right] = [scale(state.from), scale(state.to)];
  pen.fillStyle = colours.ink;
  pen.globalAlpha = 0.1;
  pen.fillRect(left, 2, Math.max(3, right - left), 42);
  pen.globalAlpha = 1;
  pen.strokeStyle = colours.ink;
  pen.lineWidth = 1.3;
  pen.strokeRect(left, 2.5, Math.max(3, right - left), 41);
}

/** The likelihood of the failure over time, as the opacity of a line below the overview. */
function drawLikelihood(pen, scale) {
  const { points, runs_each: runs } = D.likelihood;
  points.forEach((point, index) => {
    const next = points[index + 1] ? points[index + 1].ms * 1000 : Math.max(D.result.us, point.ms * 1000);
    pen.fillStyle = colours.wrong;
    pen.globalAlpha = 0.12 + 0.88 * point.same / runs;
    pen.fillRect(scale(point.ms * 1000), 41.5, Math.max(1, scale(next) - scale(point.ms * 1000)), 3);
  });
  pen.globalAlpha = 1;
}

function draw() {
  drawMain();
  drawOverview();
  $("status").textContent = hiddenMessages ? `${hiddenMessages} messages are hidden: zoom in to see them` : "";
}
