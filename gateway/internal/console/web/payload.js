// Shows the bytes of a key, a value or a header as bounded JSON, text or hex.

import { h } from "./dom.js";
import * as format from "./format.js";
import { param } from "./route.js";
import { badge, notice } from "./widgets.js";

/** @import { Decoded, Match } from "./types.js" */

const JSON_BYTES = 16_384;
const TEXT_BYTES = 2048;
const HEX_BYTES = 256;
const MAX_INDENT = 20;
const LINE_BYTES = 300;

/** @param {string} base64 */
export const decode = (base64) => Uint8Array.from(atob(base64), (c) => c.charCodeAt(0));

/**
 * @param {string | null | undefined} base64 all of the bytes, or their beginning
 * @param {number} [size] of all of them @param {() => unknown} [download]
 */
export function payload(base64, size, download) {
  if (!base64) return badge(base64 === "" ? "empty" : "null");
  size ??= (base64.length / 4) * 3 - (base64.slice(-2).split("=").length - 1);
  const bytes = decode(base64.slice(0, 2 * JSON_BYTES));
  const json = !param("format") && size <= JSON_BYTES && size === bytes.length && indentJSON(asText(bytes, false));
  const prefix = bytes.subarray(0, TEXT_BYTES);
  const text = json || (param("format") === "hex" ? undefined : asText(prefix, prefix.length < size));
  const shown = json ? size : Math.min(bytes.length, text ? TEXT_BYTES : HEX_BYTES);
  const content = text ?? hexDump(bytes.subarray(0, shown));
  return h(
    "div",
    {},
    h("pre", { tabindex: (content.length > 400 || content.split("\n").length > 15) && 0 }, content),
    (shown < size || !text) &&
      h(
        "div.row",
        {},
        download && h("button", { onclick: download }, `Download ${format.bytes(size)}`),
        shown < size && h("small", {}, `Only the first ${format.bytes(shown)} are shown.`),
      ),
  );
}

/** Shows a record's value, decoded if it has a schema. @param {Match} match @param {() => unknown} [download] */
export function valueView({ record, value_bytes, decoded, decoded_bytes = 0 }, download) {
  const raw = () => payload(record.value_base64 ?? record.value, value_bytes, download);
  if (!decoded || param("format")) return raw();
  if (!decoded.json) return [raw(), notice(`Not decoded: ${decoded.error}`, "warn")];
  const shown = new TextEncoder().encode(decoded.json).length;
  return h(
    "div",
    {},
    h("pre", { tabindex: 0 }, indentJSON(decoded.json) ?? decoded.json),
    h(
      "div.row",
      {},
      badge(`${decoded.format}, schema ${decoded.schema_id}`, "info"),
      download && h("button", { onclick: download }, `Download ${format.bytes(value_bytes)}`),
      shown < decoded_bytes && h("small", {}, `Only the first ${format.bytes(shown)} are shown.`),
    ),
  );
}

/** Returns all of a value as indented JSON or as text, if it is either. @param {string} base64 @param {Decoded} [decoded] */
export function readable(base64, decoded) {
  const text = decoded?.json ?? asText(decode(base64), false);
  return indentJSON(text) ?? text;
}

/** Shows the beginning of a key or a value. @param {string | null | undefined} base64 @param {Decoded} [decoded] */
export function oneLine(base64, decoded) {
  if (decoded?.json && !param("format")) return decoded.json.slice(0, LINE_BYTES);
  if (!base64) return badge(base64 === "" ? "empty" : "null");
  const bytes = decode(base64.slice(0, (4 * LINE_BYTES) / 3));
  const text = param("format") === "hex" ? undefined : asText(bytes, bytes.length === LINE_BYTES);
  return text?.replace(/\s+/g, " ") ?? hex(bytes);
}

/**
 * Indents a JSON object or array. It keeps every token, because parsing would round large numbers and
 * drop repeated keys.
 * @param {string | undefined} text
 */
function indentJSON(text) {
  if (!text || !/^\s*[{[]/.test(text)) return undefined;
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, MAX_INDENT))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return (depth++, token + line());
    if (token === "}" || token === "]") return (depth--, line() + token);
    return token === "," ? token + line() : token === ":" ? ": " : token.trim();
  });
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
const hex = (bytes) => [...bytes].map((b) => b.toString(16).padStart(2, "0")).join(" ");

/** @param {Uint8Array} bytes */
function hexDump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = bytes.subarray(at, at + 16);
    const ascii = [...row].map((b) => (b >= 0x20 && b < 0x7f ? String.fromCharCode(b) : ".")).join("");
    lines.push(`${at.toString(16).padStart(4, "0")}  ${hex(row).padEnd(47)}  ${ascii}`);
  }
  return lines.join("\n");
}
