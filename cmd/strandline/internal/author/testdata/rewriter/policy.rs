// Uses ABI 1.3. It drops a record with two newer ones, blanks the values of listed keys, and on
// an uncompacted topic removes the headers with one-byte keys. It panics at the key "panic", and edits
// the fields of the key "fields" as main.go does.

use tlp::{Batch, Field, Policy, Settings, Verdicts};

struct Rewriter;

impl Policy for Rewriter {
    fn configure(_: &Settings) -> Result<Self, String> {
        Ok(Rewriter)
    }

    fn compact(&self, b: &Batch, out: &mut Verdicts) -> Result<(), String> {
        for (i, r) in b.records().enumerate() {
            tlp::count(0, 1);
            if b.key(r) == b"panic" {
                panic!("this message is much longer than the output buffer of a small batch");
            }
            if b.key(r) == b"fields" {
                if let Field::List(elements) = b.field(r, 0) {
                    elements.enumerate().for_each(|(n, f)| out.set_field(i, 4 + n, f, 4));
                }
                match b.field(r, 1).key().and_then(|key| tlp::lookup(&key)) {
                    Some(value) => out.set_field(i, 2, Field::Text(&value), 4),
                    None => out.redact_field(i, 2, 4),
                }
                out.remove_field(i, 3, 4);
            }
            if b.newer(r) >= 2 {
                out.drop(i, 1);
                continue;
            }
            if b.flags & tlp::UNCOMPACTED != 0 {
                out.replace_headers(i, b.headers(r).filter(|(key, _)| key.len() != 1), 2);
            }
            if !r.has(tlp::TOMBSTONE) && tlp::in_dataset(b.key(r)) {
                out.replace_value(i, b"gone", 3);
            }
        }
        Ok(())
    }
}

tlp::export_policy!(Rewriter);
