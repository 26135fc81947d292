//! Keeps the last few versions of each key, three by default.

use tlp::{Batch, Policy, Settings, Verdicts};

const TOO_OLD: u16 = 1; // an index into "reasons" in policy.json

struct KeepVersions {
    versions: i64,
}

impl Policy for KeepVersions {
    fn configure(s: &Settings) -> Result<Self, String> {
        match s.number("versions", 3)? {
            versions if versions >= 1 => Ok(KeepVersions { versions }),
            _ => Err("versions must be at least 1".into()),
        }
    }

    fn compact(&self, batch: &Batch, out: &mut Verdicts) -> Result<(), String> {
        for (i, r) in batch.records().enumerate() {
            if i64::from(batch.newer(r)) >= self.versions {
                out.drop(i, TOO_OLD);
            }
        }
        Ok(())
    }
}

tlp::export_policy!(KeepVersions);
