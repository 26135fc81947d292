//! Keeps the latest record of each key, and erases keys that start with one of the prefixes.
mod tlp;

use tlp::{Batch, Policy, Settings, Verdicts};

// Indexes into "reasons" in policy.json.
const SUPERSEDED: u16 = 1;
const ERASED: u16 = 2;

struct KeyPrefix {
    prefixes: Vec<String>,
}

impl Policy for KeyPrefix {
    fn configure(s: &Settings) -> Result<Self, String> {
        let prefixes = s.texts("prefixes", &[])?;
        if prefixes.iter().any(String::is_empty) {
            return Err("prefixes: an empty prefix would erase every key".into());
        }
        Ok(KeyPrefix { prefixes })
    }

    fn compact(&self, batch: &Batch, out: &mut Verdicts) -> Result<(), String> {
        for (i, r) in batch.records().enumerate() {
            let key = batch.key(r);
            if r.has(tlp::SUPERSEDED) {
                out.drop(i, SUPERSEDED);
            } else if self.prefixes.iter().any(|p| key.starts_with(p.as_bytes())) {
                out.drop(i, ERASED);
            }
        }
        Ok(())
    }
}

export_policy!(KeyPrefix);
