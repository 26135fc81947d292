// Elements that several pages share.

import { h } from "./dom.js";
import * as format from "./format.js";
import { href, integerParam, param, replace, submit } from "./route.js";

/** @import { Child, Props } from "./dom.js" */
/** @typedef {"good" | "warn" | "bad" | "info" | "plain"} Tone */
/** @typedef {[label: string, value: Child]} Fact */

/** @param {string} text @param {Tone} tone */
export const badge = (text, tone = "plain") => h(`span.badge.${tone}`, {}, text);

/** @param {string} text @param {Tone} tone */
export const notice = (text, tone) => h(`p.notice.${tone}`, { role: tone === "bad" && "alert" }, format.sentence(text));

/** Stands for a figure that the node could not determine. */
export const unknown = () => h("span.muted", {}, "unknown");

/** @param {Error} error */
export const failure = (error) => notice(error.message, "bad");

/** @param {Child[]} content */
export const empty = (...content) => h("p.empty", {}, content);

/** @param {string} title @param {Child[]} extras */
export const heading = (title, ...extras) => h("div.heading", {}, h("h1", {}, title), extras);

/** @param {string} title @param {Child[]} content */
export const card = (title, ...content) => h("section.card", { "aria-label": title }, h("h2", {}, title), content);

/** @param {string} label @param {string} value @param {string} note */
export const stat = (label, value, note) =>
  h("div.card.stat", {}, h("span", {}, label), h("strong", {}, value), h("small", {}, note));

/** Lists the facts that have a value. @param {Fact[]} pairs */
export const facts = (pairs) =>
  h(
    "dl",
    {},
    pairs.map(([label, value]) => value && [h("dt", {}, label), h("dd", {}, value)]),
  );

/** A card with buttons beside its title. @param {string} title @param {Child} buttons @param {Child[]} content */
export const actionCard = (title, buttons, ...content) =>
  h(
    "section.card",
    { "aria-label": title },
    h("div.toolbar", {}, h("h2", {}, title), h("div.row", {}, buttons)),
    content,
  );

/** @param {number} fraction @param {string} text @param {string} color a class of tiermap.css */
export function meter(fraction, text, color = "remote") {
  const width = Math.max(0, Math.min(1, fraction || 0)) * 100;
  return h("span.meter", {}, text, h("span", {}, h(`i.${color}`, { style: `width: ${width}%` })));
}

/** @param {string} topic @param {number} [partition] */
export const topicLink = (topic, partition) =>
  h("a", { href: href("topic", { topic, partition }) }, partition === undefined ? topic : `${topic}/${partition}`);

const MAX_LINKS = 5;

/** @param {string[]} topics */
export const topicLinks = (topics) =>
  h(
    "span.row",
    {},
    topics.slice(0, MAX_LINKS).map((name) => topicLink(name)),
    topics.length > MAX_LINKS && `and ${topics.length - MAX_LINKS} more`,
  );

/** A form whose fields become URL parameters. @param {Child[]} fields */
export function form(...fields) {
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    const data = new FormData(/** @type {HTMLFormElement} */ (event.target));
    submit(Object.fromEntries([...data].map(([name, value]) => [name, String(value).trim()])));
  };
  return h("form.row", { onsubmit }, fields);
}

/** @param {string} label @param {string} name @param {Props} props */
export const input = (label, name, props) =>
  h("label", {}, label, h("input", { name, value: param(name), autocomplete: "off", ...props }));

/** @param {string} label @param {string} name @param {string[][]} options pairs of value and text */
export const select = (label, name, options) =>
  h(
    "label",
    {},
    label,
    h(
      "select",
      { name },
      options.map(([value, text]) => h("option", { value, selected: value === param(name) }, text)),
    ),
  );

/**
 * Returns the range of items on the current page, and the controls that change the page.
 * @param {string} name of the URL parameter @param {number} total @param {number} size
 */
export function paginate(name, total, size) {
  const last = Math.max(0, Math.ceil(total / size) - 1);
  const page = Math.min(integerParam(name) ?? 0, last);
  const [from, to] = [page * size, Math.min(total, (page + 1) * size)];
  /** @param {string} label @param {number} target */
  const button = (label, target) =>
    h("button", { "aria-disabled": target === page, onclick: () => replace({ [name]: target }) }, label);
  const controls =
    last > 0 &&
    h(
      "div.row.pager",
      {},
      `Page ${page + 1} of ${format.number(last + 1)}`,
      button("Previous", Math.max(0, page - 1)),
      button("Next", Math.min(last, page + 1)),
    );
  return { from, to, controls };
}
