//! Erases keys that start with one of the prefixes. The policy sees only the latest record of each
//! key, because drop_superseded in policy.json leaves the others to the node.

use tlp::{Batch, Policy, Settings, Verdicts};

const ERASED: u16 = 1; // an index into "reasons" in policy.json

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
            if self.prefixes.iter().any(|p| key.starts_with(p.as_bytes())) {
                out.drop(i, ERASED);
            }
        }
        Ok(())
    }
}

tlp::export_policy!(KeyPrefix);

// Run with `cargo test`. The cases of `strandline policy test` check the compiled module.
#[cfg(test)]
mod tests {
    use super::*;
    use tlp::testing::{configure, TestBatch, TestRecord};

    #[test]
    fn only_the_prefix_is_erased() {
        let policy: KeyPrefix = configure(r#"{"prefixes": ["customer/42/"]}"#).unwrap();
        let batch = TestBatch::new([
            TestRecord::new("customer/42/email", "ada@example.com"),
            TestRecord::new("customer/421/email", "bob@example.com"),
        ]);
        let verdicts = batch.compact(&policy).unwrap();
        assert!(verdicts[0].dropped && verdicts[0].reason == ERASED);
        assert!(!verdicts[1].dropped);
    }
}
