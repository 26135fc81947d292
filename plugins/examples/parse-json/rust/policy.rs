//! Keeps the latest record of each key, unless its value is a JSON object with "deleted": true.
//! It shows how to use a library. The example drop-deleted does the same with fields, for any format.

use serde_json::value::RawValue;
use std::collections::BTreeMap;
use tlp::{Batch, Policy, Settings, Verdicts};

const DELETED: u16 = 1; // an index into "reasons" in policy.json

struct DropDeleted;

impl Policy for DropDeleted {
    fn configure(_: &Settings) -> Result<Self, String> {
        Ok(DropDeleted)
    }

    fn compact(&self, batch: &Batch, out: &mut Verdicts) -> Result<(), String> {
        for (i, r) in batch.records().enumerate() {
            if !r.has(tlp::VALUE_CUT) && is_deleted(batch.value(r)) {
                out.drop(i, DELETED);
            }
        }
        Ok(())
    }
}

/// False for invalid JSON, because an error would stop the partition's compaction.
fn is_deleted(value: &[u8]) -> bool {
    match serde_json::from_slice::<BTreeMap<String, &RawValue>>(value) {
        Ok(fields) => fields.get("deleted").map(|v| v.get()) == Some("true"),
        Err(_) => false,
    }
}

tlp::export_policy!(DropDeleted);
