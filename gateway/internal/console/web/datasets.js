// The data sets in which policies and rules look up keys.

import * as api from "./api.js";
import { choice, field } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { table } from "./table.js";
import { card, failure, notice, topicLinks } from "./widgets.js";

/** @import { DataSet, DataSetList } from "./types.js" */

/** A dialog waits this long for the bucket's list, and then opens with a text field. */
const LIST_TIMEOUT_MS = 5000;

/** @param {DataSet} d */
const pinned = (d) => `${d.name}@${d.version}`;

export async function dataSetsCard() {
  const list = await api.dataSets();
  if (list instanceof Error) return card("Data sets", failure(list));
  return card(
    "Data sets",
    table("data sets", list.datasets, [
      ["Name", (d) => d.name],
      ["Version", (d) => `${d.version}`],
      ["Content", (d) => (d.values ? "keys and values" : "keys")],
      ["Keys", (d) => d.keys],
      ["Size", (d) => d.bytes, (d) => format.bytes(d.bytes)],
      ["Pushed", (d) => format.time(d.pushed_at)],
      ["Topics", (d) => d.topics.join(), (d) => topicLinks(d.topics)],
    ]),
    h("small", {}, "To add one, run ", h("code", {}, "strandline policy dataset push"), "."),
  );
}

/** Offers all versions, newest first. @param {string} current the topic's NAME@VERSION, if it has one */
export async function dataSetField(current = "") {
  const signal = AbortSignal.timeout(LIST_TIMEOUT_MS);
  /** @type {DataSetList | Error} */
  const list = await api.call("GET", "v1/datasets", undefined, signal).catch((error) => error);
  if (list instanceof Error) {
    return [
      field("Data set", "dataset", { value: current, placeholder: "NAME or NAME@VERSION, optional" }),
      notice(`The data sets cannot be listed: ${signal.aborted ? "the request timed out" : list.message}`, "warn"),
    ];
  }
  const options = list.datasets
    .toSorted((a, b) => a.name.localeCompare(b.name) || b.version - a.version)
    .map((d) => [pinned(d), `${pinned(d)} (${format.count(d.keys, "key")}${d.values ? " with values" : ""})`]);
  // Without its option, the dialog would silently detach a data set that the bucket has lost.
  const lost = current && !options.some(([value]) => value === current) ? [[current, `${current} (missing)`]] : [];
  return choice("Data set", "dataset", [["", "None"], ...lost, ...options], current);
}
