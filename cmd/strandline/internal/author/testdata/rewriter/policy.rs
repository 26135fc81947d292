// Uses ABI 1.2. It drops a record with two newer ones, blanks the values of listed keys, and on
// an uncompacted topic removes the headers with one-byte keys. It panics at the key "panic".
mod tlp;

use tlp::{Batch, Policy, Settings, Verdicts};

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

export_policy!(Rewriter);
