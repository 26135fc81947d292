// Erases keys that start with one of the prefixes. The policy sees only the latest record of each
// key, because drop_superseded in policy.json leaves the others to the node.
import { Batch, Settings, Verdicts, compaction, configure } from "./tlp";
export { tlp_abi_1, tlp_alloc, tlp_configure, tlp_compaction } from "./tlp";

const ERASED: u16 = 1; // an index into "reasons" in policy.json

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
    if (erased(b.key(r), r.keyLen)) out.drop(i, ERASED);
  }
});
