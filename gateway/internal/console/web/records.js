// The record viewer. It searches without a consumer, so it changes no offsets.

import * as api from "./api.js";
import { toast } from "./dialog.js";
import { h, saveFile } from "./dom.js";
import * as format from "./format.js";
import { decode, oneLine, payload, valueView } from "./payload.js";
import { integerParam, param } from "./route.js";
import { Search } from "./search.js";
import { empty, facts, failure, form, input, notice, select } from "./widgets.js";

/** @import { Found, Query } from "./search.js" */
/** @import { KeyValue, Polled, Topic } from "./types.js" */

const DEFAULT_BUDGET = 256 << 20;
const RENDER_MS = 100;
const MAX_FAILURES = 3;
const COLUMNS = ["Time", "Partition / offset", "Key", "Value"];
const PARAMETERS = ["topic", "partition", "key", "text", "header", "where", "start", "until", "order", "budget"];

/** @type {{key: string, search: Search} | undefined} */
let current;
let renderTimer = 0;

export function stopSearch() {
  current?.search.cancel();
  current = undefined;
}

/** Renders the progress of a search, but not after every step. @param {Search} search */
function renderSoon(search) {
  const render = () => ((renderTimer = 0), dispatchEvent(new Event("console:loaded")));
  if (search.state !== "searching") queueMicrotask(render);
  else renderTimer ||= setTimeout(render, RENDER_MS);
}

/** @param {string} topic @returns {Query} */
function queryOf(topic) {
  const [start, until] = [format.parsePosition(param("start")), format.parsePosition(param("until"))];
  if ((until.timestamp ?? Infinity) <= (start.timestamp ?? -1)) throw new Error("Until must be later than From");
  const [key, text, header, where] = ["key", "text", "header", "where"].map((name) => param(name) || undefined);
  return {
    topic,
    partition: integerParam("partition"),
    filter: { key, text, header, where, since: start.timestamp, until: until.timestamp },
    from: start.offset,
    to: until.offset,
    oldestFirst: param("order") === "oldest",
    budget: integerParam("budget") || DEFAULT_BUDGET,
  };
}

/** Returns the search that the URL describes, and starts it if it is new. @param {string} topic */
function searchOf(topic) {
  const key = JSON.stringify(PARAMETERS.map(param));
  if (current?.key !== key) {
    stopSearch();
    const search = new Search(queryOf(topic), () => current?.search === search && renderSoon(search));
    current = { key, search };
    search.more();
  }
  return current.search;
}

/** @param {Topic} topic */
export async function recordsTab(topic) {
  const { scope } = await api.required(api.identity());
  if (scope === "read") return notice("Viewing records requires a token with the data scope", "info");
  if (param("tab") !== "records" || param("topic") !== topic.name) return undefined; // the user has moved on
  try {
    return [searchForm(topic), results(searchOf(topic.name))];
  } catch (error) {
    return [searchForm(topic), failure(/** @type {Error} */ (error))];
  }
}

/** @param {Topic} topic */
function searchForm({ partitions }) {
  const position = { placeholder: "Offset, time or 15m" };
  const fields = form(
    input("Condition", "where", { placeholder: 'As in a rule: value.status == "paid"', spellcheck: "false" }),
    input("Text", "text", { placeholder: "In any field" }),
    input("Key", "key", { placeholder: "The whole key" }),
    input("Header", "header", { placeholder: "NAME[=VALUE]" }),
    input("From", "start", position),
    input("Until", "until", position),
    input("Partition", "partition", { type: "number", min: 0, max: partitions - 1, placeholder: "All" }),
    select("Order", "order", [
      ["", "Newest first"],
      ["oldest", "Oldest first"],
    ]),
    select("Format", "format", [
      ["", "Automatic"],
      ["text", "Text"],
      ["hex", "Hex"],
    ]),
    select("Read from the bucket", "budget", [
      ["", "Up to 256 MiB"],
      [`${2 ** 24}`, "Up to 16 MiB"],
      [`${2 ** 30}`, "Up to 1 GiB"],
      [`${2 ** 34}`, "Up to 16 GiB"],
    ]),
    h("button.primary", {}, "Search"),
  );
  fields.className = "card search";
  return fields;
}

/** @param {Search} search */
function summary(search) {
  const read = `${format.bytes(search.bytes)} read, ${format.bytes(search.bucketBytes)} of it from the bucket`;
  const searched = `${Math.floor(100 * search.progress)}% of the range`;
  const count = format.count(search.found.length + search.unordered.length, "record");
  return {
    searching: `Searching: ${count} in ${searched}; ${read}`,
    tailing: `Waiting for new records; ${count} shown`,
    canceled: `Canceled after ${searched}: ${count}; ${read}`,
    limited: `Stopped at the limit for the bucket after ${searched}: ${count}; ${read}`,
    idle: `${count}${search.complete && !search.skipped && search.failures.size === 0 ? ", and no more matches" : ""}; ${read}`,
  }[search.state];
}

/** @param {Search} search */
function results(search) {
  const { state, query, failures, unexamined } = search;
  const records = [...search.found, ...search.unordered];
  const [searching, tailing] = [state === "searching", state === "tailing"];
  const open = !query.oldestFirst && query.to === undefined && query.filter.until === undefined;
  const more = (/** @type {string} */ label) => h("button", { onclick: () => search.more() }, label);
  return [
    h(
      "div.toolbar",
      {},
      h(
        "div.row",
        {},
        searching && h("progress", { value: search.progress, "aria-label": "Search progress" }),
        h("span.muted", {}, summary(search)),
      ),
      h(
        "div.row",
        {},
        searching && h("button", { onclick: () => search.cancel() }, "Cancel"),
        (state === "limited" || state === "canceled") && more("Continue"),
        open &&
          h(
            "button.live",
            { "aria-pressed": String(tailing), onclick: () => (tailing ? search.cancel() : search.tail()) },
            "Live tail",
          ),
      ),
    ),
    h(
      "div",
      {},
      search.error && failure(search.error),
      [...failures]
        .slice(0, MAX_FAILURES)
        .map(([partition, why]) => notice(`Partition ${partition} was not searched: ${why}`, "warn")),
      failures.size > MAX_FAILURES &&
        notice(`${format.count(failures.size - MAX_FAILURES, "more partition")} failed`, "warn"),
      unexamined &&
        notice(
          `The condition could not be tested on ${format.count(unexamined.records, "record")}, ` +
            `such as offset ${unexamined.offset} of partition ${unexamined.partition}: ${unexamined.cause}`,
          "warn",
        ),
      search.inapplicable > 0 &&
        notice(`In ${format.count(search.inapplicable, "record")}, a field is missing or has another type`, "info"),
      search.skipped && notice("The live tail shows only the newest records; search again to see all", "info"),
    ),
    (records.length > 0 || search.complete) &&
      h(
        "div.card.records",
        {},
        records.length > 0
          ? [
              h(
                "div.line",
                { "aria-hidden": "true" },
                COLUMNS.map((name) => h("small", {}, name)),
              ),
              records.map((found) => recordView(query.topic, found)),
            ]
          : empty(`No record matches${failures.size > 0 ? " in the other partitions" : ""}.`),
      ),
    state === "idle" &&
      !search.complete &&
      !search.error &&
      more(query.oldestFirst ? "Show newer records" : "Show older records"),
  ];
}

/** @param {KeyValue} pair */
const keyOf = (pair) => pair.key_base64 ?? pair.key;
/** @param {KeyValue} pair */
const valueOf = (pair) => pair.value_base64 ?? pair.value;

/** @param {string} topic @param {Found} found */
function recordView(topic, found) {
  const { record, partition, open = false } = found;
  const onclick = () => {
    found.open = !open;
    dispatchEvent(new Event("console:loaded"));
  };
  return h(
    "article",
    { "aria-label": `Offset ${record.offset} of partition ${partition}` },
    h(
      "button.line",
      { "aria-expanded": String(open), onclick },
      h("small", {}, format.time(record.timestamp)),
      h("strong", {}, h("small", {}, `${partition} / `), format.number(record.offset)),
      h("code", {}, oneLine(keyOf(record))),
      h("code", {}, oneLine(valueOf(record), found.decoded)),
    ),
    open && recordDetail(topic, found),
  );
}

/** @param {string} topic @param {Found} found */
function recordDetail(topic, found) {
  const { record } = found;
  /** @param {string} part @param {(whole: Polled["records"][number]) => string | null | undefined} pick */
  const saver = (part, pick) => () => download(topic, found, part, pick).catch((error) => toast(failure(error)));
  const headers = record.headers.map((header, i) =>
    h(
      "div.row",
      {},
      payload(keyOf(header)),
      "=",
      payload(
        valueOf(header),
        undefined,
        saver(`header-${i}`, (r) => valueOf(r.headers[i])),
      ),
    ),
  );
  const omitted = found.header_count - headers.length;
  return facts([
    ["Key", payload(keyOf(record), found.key_bytes, saver("key", keyOf))],
    ["Value", valueView(found, saver("value", valueOf))],
    [
      "Headers",
      found.header_count > 0 && [headers, omitted > 0 && h("small", {}, `and ${format.number(omitted)} more`)],
    ],
  ]);
}

/**
 * Saves a part of a record. A search returns only its beginning, so the record is read again.
 * @param {string} topic @param {Found} found @param {string} part
 * @param {(whole: Polled["records"][number]) => string | null | undefined} pick
 */
async function download(topic, { partition, history, record: { offset } }, part, pick) {
  const request = { strategy: "offset", offset, count: 1, base64: true };
  /** @type {Polled} */
  const { records, history_gen } = await api.call(
    "POST",
    `${api.topicURL(topic)}/partitions/${partition}/poll`,
    request,
  );
  if (records[0]?.offset !== offset || history_gen !== history) throw new Error("The record has been deleted");
  const content = new Blob([decode(pick(records[0]) ?? "")], { type: "application/octet-stream" });
  saveFile(`${topic}-${partition}-${offset}-${part}.bin`, content);
}
