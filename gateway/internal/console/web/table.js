// A table that sorts, filters and paginates, so that the DOM stays small for any number of rows.

import { h } from "./dom.js";
import * as format from "./format.js";
import { param, replace } from "./route.js";
import { empty, paginate } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/**
 * The value sorts and filters the column, and is displayed unless there is a render function. A column of
 * buttons has no title.
 * @template Row
 * @typedef {[title: string, value: (row: Row) => string | number, render?: (row: Row) => Child]} Column
 */

const collator = new Intl.Collator("en", { numeric: true });

/** @param {string | number} a @param {string | number} b */
const compare = (a, b) =>
  typeof a === "number" && typeof b === "number" ? b - a : collator.compare(String(a), String(b));

/**
 * @template Row
 * @param {string} name a plural noun for the rows, also the prefix of the table's URL parameters
 * @param {Row[]} rows
 * @param {Column<Row>[]} columns
 * @returns {Child}
 */
export function table(name, rows, columns, pageSize = 25) {
  if (rows.length === 0) return empty(`There are no ${name}.`);
  const [filter, sort] = [param(`${name}.filter`).toLowerCase(), param(`${name}.sort`)];
  const numeric = columns.map(([, value]) => typeof value(rows[0]) === "number");
  const matches = rows.filter((row) =>
    columns.some(([, value], i) => (i === 0 || !numeric[i]) && String(value(row)).toLowerCase().includes(filter)),
  );
  const reversed = sort.startsWith("-");
  const sorted = columns.find(([title]) => title === sort.replace(/^-/, ""));
  if (sorted) matches.sort((a, b) => compare(sorted[1](a), sorted[1](b)) * (reversed ? -1 : 1));
  const { from, to, controls } = paginate(`${name}.page`, matches.length, pageSize);

  const headers = columns.map(([title], i) => {
    if (!title) return h("td");
    const order = title === sorted?.[0] && (reversed === numeric[i] ? "ascending" : "descending");
    const onclick = () => replace({ [`${name}.sort`]: sort === title ? `-${title}` : title, [`${name}.page`]: "" });
    return h(numeric[i] ? "th.number" : "th", { "aria-sort": order }, h("button", { onclick }, title));
  });
  /** @param {Row} row */
  const cells = (row) =>
    columns.map(([, value, render], i) => {
      const v = value(row);
      return h(numeric[i] ? "td.number" : "td", {}, render?.(row) ?? (typeof v === "number" ? format.number(v) : v));
    });
  const body = matches.slice(from, to).map((row) => h("tr", {}, cells(row)));
  return [
    (rows.length > Math.min(pageSize, 25) || filter) && filterBox(name),
    h("div.scroll", { "data-table": name }, h("table", {}, h("thead", {}, h("tr", {}, headers)), h("tbody", {}, body))),
    matches.length === 0 && empty(`No ${name} match the filter.`),
    controls,
  ];
}

/** @param {string} name */
function filterBox(name) {
  return h("input.filter", {
    type: "search",
    placeholder: `Filter ${name}`,
    "aria-label": `Filter ${name}`,
    value: param(`${name}.filter`),
    oninput: ({ target }) =>
      replace({ [`${name}.filter`]: /** @type {HTMLInputElement} */ (target).value, [`${name}.page`]: "" }),
  });
}
