// The difference between two versions of a value, line by line.

/** The most lines that are compared with each other; of longer parts all lines count as changed. */
const COMPARED_LINES_MAX = 1000;

/** The number of equal lines that are shown around each change. */
const CONTEXT_LINES = 3;

/** Returns the lines of two texts as pairs of a mark and a text: " " for equal ones, "-" for removed and "+" for added ones. */
function diffLines(before, after) {
  const [old, now] = [before.split("\n"), after.split("\n")];
  let [start, end] = [0, 0];
  const shorter = Math.min(old.length, now.length);
  while (start < shorter && old[start] === now[start]) start += 1;
  while (end < shorter - start && old.at(-1 - end) === now.at(-1 - end)) end += 1;
  const equal = (lines) => lines.map((line) => [" ", line]);
  const middle = diffChanged(old.slice(start, old.length - end), now.slice(start, now.length - end));
  return [...equal(now.slice(0, start)), ...middle, ...equal(now.slice(now.length - end))];
}

/** The same for lists of lines, by their longest common subsequence. */
function diffChanged(old, now) {
  const removed = old.map((line) => ["-", line]);
  const added = now.map((line) => ["+", line]);
  if (Math.max(old.length, now.length) > COMPARED_LINES_MAX) return [...removed, ...added];
  // The length of the longest common subsequence of the rests from each pair of lines on.
  const lengths = Array.from({ length: old.length + 1 }, () => new Uint16Array(now.length + 1));
  for (let i = old.length - 1; i >= 0; i--) {
    for (let j = now.length - 1; j >= 0; j--) {
      lengths[i][j] = old[i] === now[j] ? lengths[i + 1][j + 1] + 1 : Math.max(lengths[i + 1][j], lengths[i][j + 1]);
    }
  }
  const found = [];
  let [i, j] = [0, 0];
  while (i < old.length && j < now.length) {
    if (old[i] === now[j]) found.push([" ", old[(j++, i++)]]);
    else if (lengths[i + 1][j] >= lengths[i][j + 1]) found.push(removed[i++]);
    else found.push(added[j++]);
  }
  return [...found, ...removed.slice(i), ...added.slice(j)];
}

/** Returns the elements that show the difference, with some equal lines around each change. */
function diffView(before, after) {
  const lines = diffLines(before, after);
  const isNear = (at) => lines.slice(Math.max(at - CONTEXT_LINES, 0), at + CONTEXT_LINES + 1).some(([mark]) => mark !== " ");
  const names = { "-": "del", "+": "ins", " ": "span" };
  let isCut = false;
  return lines.map(([mark, line], at) => {
    const wasCut = isCut;
    isCut = !isNear(at);
    if (isCut) return !wasCut && h("span", { class: "quiet" }, "⋯");
    return h(names[mark], {}, `${mark} ${line}`);
  });
}
