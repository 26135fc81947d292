//! Overwrites one top-level field of JSON values once their records are old enough.
#[path = "../../../sdk/rust/tlp.rs"]
mod tlp;

use serde_json::value::RawValue;
use std::collections::BTreeMap;
use tlp::{Batch, Policy, Settings, Verdicts};

const REDACTED: u16 = 1; // an index into "reasons" in policy.json

const PLACEHOLDER: &str = "\"REDACTED\"";

struct RedactField {
    field: String,
    age_ms: i64,
}

impl Policy for RedactField {
    fn configure(s: &Settings) -> Result<Self, String> {
        let field = s.text("field", "email")?;
        match s.number("age_ms", 30 * 86_400_000)? {
            age_ms if age_ms >= 0 => Ok(RedactField { field, age_ms }),
            _ => Err("age_ms must not be negative".into()),
        }
    }

    fn compact(&self, batch: &Batch, out: &mut Verdicts) -> Result<(), String> {
        for (i, r) in batch.records().enumerate() {
            if r.timestamp < 0 || batch.now - r.timestamp < self.age_ms {
                continue; // of unknown age, or recent
            } else if r.has(tlp::VALUE_CUT) {
                tlp::log(tlp::WARN, "a value is too long to redact");
            } else if let Some(value) = self.redact(batch.value(r)) {
                out.replace_value(i, &value, REDACTED);
            }
        }
        Ok(())
    }
}

impl RedactField {
    /// None if the value is not a JSON object or is already redacted. The other fields stay raw, so
    /// that large numbers keep their digits.
    fn redact(&self, value: &[u8]) -> Option<Vec<u8>> {
        let mut fields: BTreeMap<String, &RawValue> = serde_json::from_slice(value).ok()?;
        let field = fields.get_mut(&self.field).filter(|v| v.get() != PLACEHOLDER)?;
        *field = serde_json::from_str(PLACEHOLDER).ok()?;
        serde_json::to_vec(&fields).ok()
    }
}

export_policy!(RedactField);
