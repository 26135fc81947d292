// The units of topic settings. The API has only milliseconds and bytes.

import { choice, field } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";

/** @import { Values } from "./dialog.js" */
/** @typedef {[name: string, size: number]} Unit */

/** @type {{[suffix: string]: Unit[]}} */
const UNITS = {
  ms: [
    ["days", 86_400_000],
    ["hours", 3_600_000],
    ["minutes", 60_000],
    ["seconds", 1000],
    ["ms", 1],
  ],
  bytes: [
    ["TiB", 2 ** 40],
    ["GiB", 2 ** 30],
    ["MiB", 2 ** 20],
    ["KiB", 2 ** 10],
    ["bytes", 1],
  ],
};
const MAX_LONG = "9223372036854775807";

/** @param {string} name of a setting @returns {Unit[] | undefined} */
export const unitsOf = (name) => UNITS[name.split(".").at(-1) ?? ""];

/** Returns the values of a setting that are not amounts, with their meanings. @param {string} name */
function specialValues(name) {
  if (!/(^|\.)retention\.(ms|bytes)$/.test(name) || name.startsWith("delete.")) return [[MAX_LONG, "unlimited"]];
  const inherited = name.startsWith("local.") ? [["-2", `same as ${name.replace("local.", "")}`]] : [];
  return [["-1", "unlimited"], ...inherited];
}

/** Returns the largest unit that divides a value. @param {Unit[]} units @param {number} n */
const exactUnit = (units, n) => units.find(([, size]) => n !== 0 && n % size === 0) ?? units[units.length - 1];

/** Formats a value without rounding it. @param {string} name @param {string} value */
export function withUnit(name, value) {
  const [units, n] = [unitsOf(name), Number(value)];
  const special = units && specialValues(name).find(([v]) => v === value);
  if (special) return special[1];
  if (!units || !/^\d+$/.test(value) || !Number.isSafeInteger(n)) return value;
  const [unit, size] = exactUnit(units, n);
  return `${format.number(n / size)} ${n === size && unit !== "ms" ? unit.replace(/s$/, "") : unit}`;
}

/** An amount and its unit. @param {string} label @param {string} name of a setting @param {string} value */
export function amountField(label, name, value) {
  const [units, specials] = [unitsOf(name) ?? [], specialValues(name)];
  const plain = /^\d+$/.test(value) && Number.isSafeInteger(Number(value));
  if (value && !plain && !specials.some(([v]) => v === value)) specials.push([value, value]);
  const [unit, size] = plain ? exactUnit(units, Number(value)) : units[0];
  const options = [...units.map(([text]) => text), ...specials];
  const amount = field(label, name, { type: "number", min: 0, step: "any", value: plain && Number(value) / size });
  const select = choice("Unit", `${name}.unit`, options, plain || !value ? unit : value);
  const input = /** @type {HTMLInputElement} */ (amount.querySelector("input"));
  // An amount and "unlimited" exclude each other, so the last one that was entered wins.
  const menu = /** @type {HTMLSelectElement} */ (select.querySelector("select"));
  const isSpecial = () => menu.selectedIndex >= units.length;
  input.oninput = () => isSpecial() && (menu.value = unit);
  menu.oninput = () => isSpecial() && (input.value = "");
  return h("div.amount", {}, amount, select);
}

/** Returns the value of an amountField in the API's form, or "". @param {Values} values @param {string} name */
export function amountOf(values, name) {
  const [unit, amount] = [values.text(`${name}.unit`), values.number(name)];
  const size = unitsOf(name)?.find(([text]) => text === unit)?.[1];
  if (!size) return unit;
  return amount === undefined ? "" : BigInt(Math.round(amount * size)).toString();
}
