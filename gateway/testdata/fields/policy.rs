//! The Rust module of BenchmarkModuleFields, which decides as main.go does.

use tlp::{Batch, Field, Policy, Settings, Verdicts};

struct Fields;

impl Policy for Fields {
    fn configure(_: &Settings) -> Result<Self, String> {
        Ok(Fields)
    }

    fn compact(&self, batch: &Batch, out: &mut Verdicts) -> Result<(), String> {
        for (i, r) in batch.records().enumerate() {
            match batch.field(r, 0) {
                Field::Text(_) => out.redact_field(i, 0, 0),
                Field::Int(id) if id % 10 == 5 => out.drop(i, 0),
                _ => {}
            }
        }
        Ok(())
    }
}

tlp::export_policy!(Fields);
