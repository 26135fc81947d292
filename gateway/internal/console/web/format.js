// Formats values for display. The API uses -1 for a number that is unknown or does not apply.

const UNKNOWN = "–";
const grouped = new Intl.NumberFormat("en-US");

/** @param {number} n */
export const number = (n) => (n >= 0 ? grouped.format(n) : UNKNOWN);

/** @param {number} n @param {string} noun */
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

/** Lists the first few items. @param {string[]} items */
export const some = (items) => items.slice(0, 5).join(", ") + (items.length > 5 ? ` and ${items.length - 5} more` : "");

/** Formats a half-open range by its first and last offset. @param {number} start @param {number} end */
export const offsets = (start, end) => (end - start > 1 ? `${number(start)} to ${number(end - 1)}` : number(start));

/** @param {number} n */
export function bytes(n) {
  if (!(n >= 0)) return UNKNOWN;
  if (n < 1024) return `${n} B`;
  const power = Math.floor(Math.log2(n) / 10);
  return `${(n / 1024 ** power).toFixed(1)} ${"KMGTPE"[power - 1]}iB`;
}

/** @param {number | undefined} n @param {(n: number) => string} unit */
export const rate = (n, unit = number) =>
  n === undefined ? UNKNOWN : `${unit(n < 10 && unit === number ? Math.round(10 * n) / 10 : Math.round(n))}/s`;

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

/** Returns the Unix milliseconds of a time that is in UTC unless it has a zone, or NaN. @param {string} text */
function parseTime(text) {
  const [, date, clock = "00:00", zone = "Z"] =
    /^(\d{4}-\d\d-\d\d)(?:[T ]([\d:.]+) ?(Z|[+-]\d\d:?\d\d)?)?$/.exec(text) ?? [];
  return date ? Date.parse(`${date}T${clock}${zone}`) : NaN;
}

/**
 * Reads an offset, a time, or an age such as 15m.
 * @param {string} text @returns {{offset?: number, timestamp?: number}}
 */
export function parsePosition(text) {
  if (!text) return {};
  if (/^\d[\d,]*$/.test(text)) return { offset: Number(text.replaceAll(",", "")) };
  const [, amount, unit] = /^(\d+) ?([smhd])$/.exec(text) ?? [];
  const age = Number(amount) * 1000 * ({ s: 1, m: 60, h: 3600, d: 86_400 }[unit] ?? NaN);
  const timestamp = unit ? Math.max(0, Date.now() - age) : parseTime(text);
  if (timestamp >= 0) return { timestamp };
  throw new Error(`"${text}" is not an offset, a time such as 2026-01-31 14:00, or an age such as 15m`);
}
