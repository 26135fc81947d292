// Keeps the latest record of each key, and erases keys that start with one of the prefixes.
import { Attribute, Batch, Settings, Verdicts, compaction, configure } from "./tlp";
export { tlp_abi_1, tlp_alloc, tlp_configure, tlp_compaction } from "./tlp";

// Indexes into "reasons" in policy.json.
const SUPERSEDED: u16 = 1, ERASED: u16 = 2;

const prefixes: ArrayBuffer[] = []; // UTF-8, so that no key has to be decoded

configure((s: Settings): string | null => {
  const texts = s.texts("prefixes", []);
  if (texts.includes("")) return "prefixes: an empty prefix would erase every key";
  for (let i = 0; i < texts.length; i++) prefixes.push(String.UTF8.encode(texts[i]));
  return null;
});

function erased(key: usize, len: u32): bool {
  for (let i = 0; i < prefixes.length; i++) {
    const n = <u32>prefixes[i].byteLength;
    if (len >= n && memory.compare(key, changetype<usize>(prefixes[i]), n) == 0) return true;
  }
  return false;
}

compaction((b: Batch, out: Verdicts): void => {
  for (let i: u32 = 0; i < b.length; i++) {
    const r = b.record(i);
    if (r.has(Attribute.Superseded)) out.drop(i, SUPERSEDED);
    else if (erased(b.key(r), r.keyLen)) out.drop(i, ERASED);
  }
});
