//! Redacts the field that policy.json lists, once a record is old enough.

use tlp::{Batch, Policy, Settings, Verdicts};

const EMAIL_FIELD: usize = 0; // an index into "fields" in policy.json
const REDACTED: u16 = 1; // an index into "reasons"

struct RedactField {
    age_ms: i64,
}

impl Policy for RedactField {
    fn configure(s: &Settings) -> Result<Self, String> {
        match s.number("age_ms", 30 * 86_400_000)? {
            age_ms if age_ms >= 0 => Ok(RedactField { age_ms }),
            _ => Err("age_ms must not be negative".into()),
        }
    }

    fn compact(&self, batch: &Batch, out: &mut Verdicts) -> Result<(), String> {
        for (i, r) in batch.records().enumerate() {
            if r.timestamp >= 0 && batch.now - r.timestamp >= self.age_ms {
                out.redact_field(i, EMAIL_FIELD, REDACTED); // no effect if it is absent or already redacted
            }
        }
        Ok(())
    }
}

tlp::export_policy!(RedactField);
