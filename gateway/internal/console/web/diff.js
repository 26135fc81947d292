// Shows two texts side by side, with the lines that differ marked.

import { h } from "./dom.js";
import * as format from "./format.js";

const CONTEXT = 3;
const MAX_LINES = 200;
const MAX_WIDTH = 500;
const MAX_CELLS = 1 << 20;

/**
 * Returns, for the lines of each text, whether they are outside a longest common subsequence.
 * @param {string[]} a @param {string[]} b
 */
function changes(a, b) {
  let [start, tail] = [0, 0];
  const shorter = Math.min(a.length, b.length);
  while (start < shorter && a[start] === b[start]) start++;
  while (start + tail < shorter && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const [left, right] = [a, b].map((lines) => lines.map((_, i) => i >= start && i < lines.length - tail));
  const [n, m] = [a.length - start - tail, b.length - start - tail];
  if (n * m > MAX_CELLS) {
    // Redaction keeps every line in its place, so texts of equal length can still be compared.
    for (let i = start; n === m && i < start + n; i++) left[i] = right[i] = a[i] !== b[i];
    return [left, right];
  }
  const common = Array.from({ length: n + 1 }, () => new Uint16Array(m + 1));
  const same = (/** @type {number} */ i, /** @type {number} */ j) => a[start + i] === b[start + j];
  for (let i = n - 1; i >= 0; i--) {
    for (let j = m - 1; j >= 0; j--) {
      common[i][j] = same(i, j) ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  for (let [i, j] = [0, 0]; i < n && j < m;) {
    if (same(i, j)) left[start + i++] = right[start + j++] = false;
    else if (common[i + 1][j] >= common[i][j + 1]) i++;
    else j++;
  }
  return [left, right];
}

/** Shows the changed lines with some context. @param {string[]} lines @param {boolean[]} changed @param {string} tag */
function marked(lines, changed, tag) {
  const near = (/** @type {number} */ i) => changed.slice(Math.max(0, i - CONTEXT), i + CONTEXT + 1).includes(true);
  const all = lines.length <= 8 * CONTEXT;
  const shown = [...lines.keys()].filter((i) => all || near(i)).slice(0, MAX_LINES);
  const gap = (/** @type {number} */ size) => size > 0 && h("small", {}, `… ${format.count(size, "line")}`);
  const clip = (/** @type {string} */ line) => (line.length > MAX_WIDTH ? `${line.slice(0, MAX_WIDTH)}…` : line);
  return h(
    "pre.diff",
    {},
    shown.map((i, k) => [gap(i - (shown[k - 1] ?? -1) - 1), h(changed[i] ? tag : "span", {}, clip(lines[i]))]),
    gap(lines.length - (shown.at(-1) ?? -1) - 1),
  );
}

/** Returns an element for each text. @param {string} before @param {string} after */
export function difference(before, after) {
  const [a, b] = [before.split("\n"), after.split("\n")];
  const [removed, added] = changes(a, b);
  return [marked(a, removed, "del"), marked(b, added, "ins")];
}
