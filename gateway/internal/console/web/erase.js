// Erasing the records of keys, and the progress of erase requests.

import * as api from "./api.js";
import { action, checkbox, choice, field, list, openDialog, textArea } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { query } from "./route.js";
import { table } from "./table.js";
import { actionCard, badge, failure, notice } from "./widgets.js";

/** @import { Values } from "./dialog.js" */
/** @import { Erase, EraseReceipt } from "./types.js" */

/** @param {Erase} e */
function subject({ prefix, keys, by }) {
  const compared = [...(by?.fields ?? []), ...(by?.headers ?? []).map((name) => `header ${name}`)];
  const listed = prefix ? "a key prefix" : format.count(keys, "key");
  return compared.length > 0 ? `${listed} in ${compared.join(", ")}` : listed;
}

/** @param {Pick<Erase, "state" | "incomplete" | "blocked">} e */
export const stateBadge = ({ state, incomplete, blocked }) =>
  badge(incomplete ? "incomplete" : state, state === "complete" ? "good" : blocked.length > 0 ? "bad" : "info");

/** @param {Erase | EraseReceipt} e */
const unmatched = (e) =>
  e.unmatched_keys
    ? [`${format.count(e.unmatched_keys, "key")} matched no record; quotes and commas are part of a key`]
    : [];

/** @param {Erase | EraseReceipt} e */
export const notes = (e) => [
  ...e.blocked,
  ...e.waiting.slice(0, 1),
  ...unmatched(e),
  ...e.remaining.map((place) => `not removed: ${place}`),
];

/** Shows what a dry run has found in the records that would stay. @param {Erase[]} topics */
export function findings(topics) {
  const all = topics.flatMap((t) => t.findings ?? []).filter((f) => !f.dismissed);
  const open = all.filter((f) => f.records > 0).map((f) => f.text);
  const warnings = [...topics.flatMap((t) => t.warnings ?? []), ...all.filter((f) => !f.records).map((f) => f.text)];
  return [
    open.length > 0 && [notice("The request would be incomplete, because it leaves these records", "warn"), list(open)],
    warnings.length > 0 && list(warnings.map((text) => `Warning: ${text}`)),
  ];
}

/** Returns the body of a request. @param {Values} values */
export async function keysOf(values) {
  const [file, prefix] = [values.file("file"), values.has("prefix")];
  const text = prefix ? values.raw("keys").replace(/\r?\n$/, "") : values.raw("keys");
  if (file && (text || prefix)) throw new Error("Enter keys or a prefix, or choose a file, but not both");
  if (prefix && text.includes("\n")) throw new Error("A key prefix must be one line");
  // The copy makes sure that the keys that were counted are those that are erased.
  return new Blob([file ? await file.arrayBuffer() : text], { type: "application/octet-stream" });
}

/** @param {string} topic */
export async function eraseCard(topic) {
  const erases = await api.erases(topic);
  return actionCard(
    "Erase requests",
    action("Erase keys", () => erase(topic)),
    erases instanceof Error
      ? failure(erases)
      : table("erase requests", erases.requests.toReversed(), [
          ["Requested", (e) => format.time(e.requested_at)],
          ["Subject", subject],
          ["State", (e) => e.state, stateBadge],
          ["Records", (e) => e.records, (e) => `${e.interrupted ? "at least " : ""}${format.number(e.records)}`],
          ["Notes", (e) => notes(e).join(), (e) => notes(e).map((text) => h("div", {}, format.sentence(text)))],
        ]),
  );
}

/** @param {string} topic */
function erase(topic) {
  openDialog({
    title: `Erase records from ${topic}`,
    first: "Count the records",
    verb: "Erase",
    fields: [
      textArea("Keys, one per line", "keys"),
      field("Or a file of keys", "file", { type: "file" }),
      checkbox("The text is one key prefix", "prefix"),
      choice("Encoding", "encoding", ["text", "hex", "base64"]),
    ],
    async plan(values, signal) {
      const [keys, prefix] = [await keysOf(values), values.has("prefix")];
      /** @param {string} mode @param {AbortSignal} [cancel] @returns {Promise<Erase>} */
      const send = (mode, cancel) => {
        const params = { [mode]: "true", prefix: `${prefix}`, encoding: values.text("encoding") };
        return api.call("POST", `${api.topicURL(topic)}/erase${query(params)}`, keys, cancel);
      };
      const count = await send("dry_run", signal);
      const partitions = count.partitions.filter((p) => p.records > 0);
      return {
        preview: [
          notice(`Erasing ${subject(count)} permanently removes ${format.count(count.records, "record")}`, "warn"),
          list([
            ...partitions.map((p) => `${topic}/${p.partition}: ${format.count(p.records, "record")}`),
            ...notes(count),
          ]),
          findings([count]),
        ],
        confirm: topic,
        apply: () => send("confirm").then(() => "The erase has started, and continues in the background"),
      };
    },
  });
}
