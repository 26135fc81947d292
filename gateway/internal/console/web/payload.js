// Shows the bytes of a key, a value or a header as bounded JSON, text or hex.

import { h } from "./dom.js";
import * as format from "./format.js";
import { param } from "./route.js";
import { badge } from "./widgets.js";

const JSON_BYTES = 16_384;
const TEXT_BYTES = 2048;
const HEX_BYTES = 256;
const MAX_INDENT = 20;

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
