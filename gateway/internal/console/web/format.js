// Formats values for display. The API uses -1 for a number that is unknown or does not apply.

const UNKNOWN = "–";
const grouped = new Intl.NumberFormat("en-US");

/** @param {number} n */
export const number = (n) => (n >= 0 ? grouped.format(n) : UNKNOWN);

/** @param {number} n @param {string} noun */
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

/** Formats a half-open range by its first and last offset. @param {number} start @param {number} end */
export const offsets = (start, end) => (end - start > 1 ? `${number(start)} to ${number(end - 1)}` : number(start));

/** @param {number} n */
export function bytes(n) {
  if (!(n >= 0)) return UNKNOWN;
  if (n < 1024) return `${n} B`;
  const power = Math.floor(Math.log2(n) / 10);
  return `${(n / 1024 ** power).toFixed(1)} ${"KMGTPE"[power - 1]}iB`;
}

/** @param {number} amount @param {string} currency */
export const money = (amount, currency) => `${amount > 0 && amount < 0.01 ? "< 0.01" : amount.toFixed(2)} ${currency}`;

/** @param {number | string | null | undefined} at Unix milliseconds or RFC 3339 */
export function time(at) {
  if (at === null || at === undefined || at === -1) return UNKNOWN;
  const date = new Date(at);
  // A producer can set timestamps beyond the range of Date.
  return Number.isNaN(date.getTime()) ? `${at} ms` : date.toISOString().replace("T", " ");
}

/** Turns a message from the API into a sentence. @param {string} text */
export const sentence = (text) => text.replace(/^[a-z](?=[a-z]*[ :,])/, (c) => c.toUpperCase()).replace(/\.?$/, ".");
