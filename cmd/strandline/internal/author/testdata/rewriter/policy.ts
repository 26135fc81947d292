// Uses ABI 1.2. It drops a record with two newer ones, blanks the values of listed keys, and on
// an uncompacted topic removes the headers with one-byte keys. It panics at the key "panic".
import { Attribute, Batch, BatchFlag, HeaderList, Verdicts, compaction, count, inDataSet } from "./tlp";
export { tlp_abi_1, tlp_alloc, tlp_configure, tlp_compaction } from "./tlp";

const gone = String.UTF8.encode("gone");

compaction((b: Batch, out: Verdicts): void => {
  for (let i: u32 = 0; i < b.length; i++) {
    const r = b.record(i);
    count(0, 1);
    if (String.UTF8.decodeUnsafe(b.key(r), r.keyLen) == "panic") {
      throw new Error("this message is much longer than the output buffer of a small batch");
    }
    if (b.newer(r) >= 2) {
      out.drop(i, 1);
      continue;
    }
    if (b.flags & BatchFlag.Uncompacted) {
      const kept = new HeaderList();
      for (let h = b.headers(r); h.next();) {
        if (h.keyLen != 1) kept.add(h.key, h.keyLen, h.value, h.valueLen);
      }
      out.replaceHeaders(i, kept, 2);
    }
    if (!r.has(Attribute.Tombstone) && inDataSet(b.key(r), r.keyLen)) {
      out.replaceValue(i, changetype<usize>(gone), gone.byteLength, 3);
    }
  }
});
