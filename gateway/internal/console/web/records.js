// The record viewer. It polls without a consumer, so it changes no offsets.

import * as api from "./api.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { changed, integerParam, param } from "./route.js";
import { badge, empty, facts, failure, form, input, notice, select } from "./widgets.js";

/** @import { Polled, Record, Topic } from "./types.js" */

const PAGE_SIZE = 20;
const MAX_HEADERS = 20;
const TEXT_PREVIEW_BYTES = 2048;
const HEX_PREVIEW_BYTES = 256;

/** @param {Topic} topic */
export async function recordsTab(topic) {
  const { scope } = await api.required(api.identity());
  if (scope === "read") return notice("Viewing records requires a token with the data scope", "info");
  const partition = integerParam("partition") ?? 0;
  const start = parseStart(param("start"));
  const polled =
    start instanceof Error
      ? start
      : await api.poll(topic.name, partition, { ...start, count: PAGE_SIZE, base64: true });
  return [
    h(
      "div.toolbar",
      {},
      form(
        input("Partition", "partition", { type: "number", min: 0, max: topic.partitions - 1, placeholder: "0" }),
        input("Start at", "start", { placeholder: "Offset or UTC time; default: newest", size: 32 }),
        select("Format", "format", [
          ["", "Automatic"],
          ["hex", "Hex"],
        ]),
        h("button.primary", {}, "Read"),
      ),
    ),
    polled instanceof Error ? failure(polled) : recordList(polled, `${topic.name}-${partition}`),
  ];
}

/** @param {string} text */
function parseStart(text) {
  if (!text) return { strategy: "last" };
  if (/^\d[\d,]*$/.test(text)) return { strategy: "offset", offset: Number(text.replaceAll(",", "")) };
  const [, date, time = "00:00", zone = "Z"] =
    /^(\d{4}-\d\d-\d\d)(?:[T ]([\d:.]+) ?(Z|[+-]\d\d:?\d\d)?)?$/.exec(text) ?? [];
  const timestamp = date ? Date.parse(`${date}T${time}${zone}`) : NaN;
  return timestamp >= 0
    ? { strategy: "timestamp", timestamp }
    : new Error(`"${text}" is not an offset or a time such as 2026-01-31 14:00`);
}

/** @param {Polled} polled @param {string} filePrefix */
function recordList({ records, from, next, log_start, end }, filePrefix) {
  /** @param {string} label @param {number} start */
  const link = (label, start) => h("a.button", { href: changed({ start }) }, label);
  return [
    h(
      "div.toolbar",
      {},
      h(
        "span.muted",
        {},
        end > log_start ? `The partition holds offsets ${format.offsets(log_start, end)}.` : "The partition is empty.",
      ),
      h(
        "div.row",
        {},
        from > log_start && link("Oldest", log_start),
        from > log_start && link("Older", Math.max(log_start, from - PAGE_SIZE)),
        next < end && link("Newer", next),
      ),
    ),
    h(
      "div.card.records",
      {},
      records.length > 0
        ? records.map((r) => recordView(r, `${filePrefix}-${r.offset}`))
        : empty("There are no records at this position."),
    ),
  ];
}

/** @param {Record} record @param {string} file */
function recordView(record, file) {
  const headers = record.headers
    .slice(0, MAX_HEADERS)
    .map((header, i) =>
      h(
        "div.row",
        {},
        payload(header.key_base64 ?? header.key, `${file}-header-${i}-key`),
        "=",
        payload(header.value_base64 ?? header.value, `${file}-header-${i}`),
      ),
    );
  const omitted = record.headers.length - headers.length;
  return h(
    "article",
    { "aria-label": `Offset ${record.offset}` },
    h("div", {}, h("h2", {}, format.number(record.offset)), h("small", {}, format.time(record.timestamp))),
    facts([
      ["Key", payload(record.key_base64 ?? record.key, `${file}-key`)],
      ["Value", payload(record.value_base64 ?? record.value, `${file}-value`)],
      ["Headers", headers.length > 0 && [headers, omitted > 0 && h("small", {}, `and ${format.number(omitted)} more`)]],
    ]),
  );
}

/** @param {string} base64 */
const decode = (base64) => Uint8Array.from(atob(base64), (c) => c.charCodeAt(0));

/** Shows a bounded prefix of any bytes. @param {string | null | undefined} base64 @param {string} file */
function payload(base64, file) {
  if (!base64) return badge(base64 === "" ? "empty" : "null");
  const size = (base64.length / 4) * 3 - (base64.slice(-2).split("=").length - 1);
  const prefix = decode(base64.slice(0, 2 * TEXT_PREVIEW_BYTES)).subarray(0, TEXT_PREVIEW_BYTES);
  const text = param("format") === "hex" ? undefined : asText(prefix, prefix.length < size);
  const shown = text ? prefix : prefix.subarray(0, HEX_PREVIEW_BYTES);
  const truncated = shown.length < size;
  return h(
    "div",
    {},
    h("pre", {}, text ?? hexDump(shown)),
    (truncated || !text) &&
      h(
        "div.row",
        {},
        h("button", { onclick: () => download(base64, file) }, `Download ${format.bytes(size)}`),
        truncated && h("small", {}, `Only the first ${format.bytes(shown.length)} are shown.`),
      ),
  );
}

/** Returns undefined for binary data. @param {Uint8Array} bytes @param {boolean} truncated */
function asText(bytes, truncated) {
  if (bytes.includes(0)) return undefined;
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, { stream: truncated });
  } catch {
    return undefined;
  }
}

/** @param {Uint8Array} bytes */
function hexDump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = [...bytes.subarray(at, at + 16)];
    const hex = row.map((b) => b.toString(16).padStart(2, "0")).join(" ");
    const ascii = row.map((b) => (b >= 0x20 && b < 0x7f ? String.fromCharCode(b) : ".")).join("");
    lines.push(`${at.toString(16).padStart(4, "0")}  ${hex.padEnd(47)}  ${ascii}`);
  }
  return lines.join("\n");
}

/** @param {string} base64 @param {string} file */
function download(base64, file) {
  const url = URL.createObjectURL(new Blob([decode(base64)], { type: "application/octet-stream" }));
  h("a", { href: url, download: `${file}.bin` }).click();
  URL.revokeObjectURL(url);
}
