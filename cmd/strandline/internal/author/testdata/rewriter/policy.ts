// Uses ABI 1.3. It drops a record with two newer ones, blanks the values of listed keys, and on
// an uncompacted topic removes the headers with one-byte keys. It panics at the key "panic", and edits
// the fields of the key "fields" as main.go does.
import { Attribute, Batch, BatchFlag, FieldKind, HeaderList, Record, Verdicts } from "./tlp";
import { compaction, count, inDataSet, lookup } from "./tlp";
export { tlp_abi_1, tlp_alloc, tlp_configure, tlp_compaction } from "./tlp";

const gone = String.UTF8.encode("gone");

function editFields(b: Batch, r: Record, out: Verdicts, i: u32): void {
  const list = b.field(r, 0);
  for (let n: u32 = 0; n < list.length; n++) {
    const f = b.element(list, n);
    if (f.kind == FieldKind.Bool) out.setField(i, 4 + n, f.bool, 4);
    else if (f.kind == FieldKind.Int) out.setField(i, 4 + n, f.int, 4);
    else if (f.kind == FieldKind.Uint) out.setField(i, 4 + n, f.uint, 4);
    else if (f.kind == FieldKind.Float) out.setField(i, 4 + n, f.float, 4);
    else if (f.kind == FieldKind.String) out.setField(i, 4 + n, b.text(f)!, 4);
    else if (f.kind == FieldKind.Bytes) out.setField(i, 4 + n, b.fieldKey(f)!, 4);
    else out.setFieldToNull(i, 4 + n, 4);
  }
  const key = b.fieldKey(b.field(r, 1));
  const value = key !== null ? lookup(changetype<usize>(key), key.byteLength) : null;
  if (value !== null) out.setField<string>(i, 2, value, 4);
  else out.redactField(i, 2, 4);
  out.removeField(i, 3, 4);
}

compaction((b: Batch, out: Verdicts): void => {
  for (let i: u32 = 0; i < b.length; i++) {
    const r = b.record(i);
    count(0, 1);
    if (String.UTF8.decodeUnsafe(b.key(r), r.keyLen) == "panic") {
      throw new Error("this message is much longer than the output buffer of a small batch");
    }
    if (String.UTF8.decodeUnsafe(b.key(r), r.keyLen) == "fields") editFields(b, r, out, i);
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
