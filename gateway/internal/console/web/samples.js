// The records of a dry run, before and after.

import * as api from "./api.js";
import { difference } from "./diff.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { payload, readable, valueView } from "./payload.js";
import { badge, facts } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { CompactionPass, RecordContent, RecordDecision } from "./types.js" */

const MAX_HEADERS = 20;

/** @param {string} url of a partition @param {CompactionPass} pass @param {AbortSignal} signal */
export const samples = async (url, pass, signal) =>
  h("div.samples", {}, await Promise.all(pass.records.map((decision) => sample(url, decision, signal))));

/** @param {RecordContent} before @param {RecordContent} after @returns {Child[]} */
function compare(before, after) {
  const [a, b] = [before, after].map((content) => readable(content.value_base64 ?? "", content.decoded));
  const values = a && b ? difference(a, b) : [before, after].map((content) => payload(content.value_base64 ?? ""));
  return [before, after].map(({ headers }, i) => [
    values[i],
    headers
      .slice(0, MAX_HEADERS)
      .map((header) => h("div.row", {}, h("code", {}, `${header.key} =`), payload(header.value_base64 ?? ""))),
  ]);
}

/** @param {string} url of a partition @param {RecordDecision} decision @param {AbortSignal} signal */
async function sample(url, { offset, drop, reason, before, after }, signal) {
  const request = { from: offset, to: offset + 1, base64: true, decode: true };
  /** @type {import("./types.js").Searched} */
  const { matches } = await api.call("POST", `${url}/search`, request, signal);
  const [found] = matches;
  const [old, changed] =
    before && after
      ? compare(before, after)
      : [found && valueView(found), h("p", {}, drop ? "No record" : "Only the newest replacements are shown")];
  return h(
    "section",
    { "aria-label": `Offset ${offset}` },
    h(
      "div.row",
      {},
      h("h3", {}, `Offset ${format.number(offset)}`),
      badge(drop ? "dropped" : "replaced", drop ? "bad" : "warn"),
      reason,
    ),
    found && facts([["Key", payload(found.record.key_base64 ?? found.record.key, found.key_bytes)]]),
    h(
      "div.sample",
      {},
      h("div", { role: "group", "aria-label": "Before" }, h("small", {}, "Before"), old),
      h("div", { role: "group", "aria-label": "After" }, h("small", {}, "After"), changed),
    ),
  );
}
