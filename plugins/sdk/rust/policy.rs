//! Evicts uploaded segments from local disk after drop_local_ms, and expires them after expire_ms.
//! A segment's age is that of its newest record.

use tlp::{Action, Decision, Pass, Policy, Settings, ACTIVE, IN_BUCKET, ON_DISK};

// Indexes into "reasons" in policy.json.
const NOT_NEEDED: u16 = 1;
const TOO_OLD: u16 = 2;

struct TieredAge {
    drop_local_ms: i64,
    expire_ms: i64, // -1: never
}

impl Policy for TieredAge {
    fn configure(s: &Settings) -> Result<Self, String> {
        let p = TieredAge {
            drop_local_ms: s.number("drop_local_ms", 86_400_000)?,
            expire_ms: s.number("expire_ms", 2_592_000_000)?,
        };
        if p.drop_local_ms < 0 || p.expire_ms >= 0 && p.expire_ms < p.drop_local_ms {
            return Err("drop_local_ms must not be negative or exceed expire_ms; set expire_ms to -1 to never expire".into());
        }
        Ok(p)
    }

    fn retain(&self, pass: &Pass, out: &mut [Decision]) -> Result<(), String> {
        let mut oldest = true; // only a prefix of the log can expire
        for (s, d) in pass.segments().zip(out) {
            let age = match pass.now - s.max_timestamp {
                age if s.max_timestamp >= 0 && age >= 0 => age,
                _ => -1, // unknown or future timestamp: keep
            };
            oldest = oldest && !s.has(ACTIVE) && self.expire_ms >= 0 && age >= self.expire_ms;
            if oldest {
                *d = Decision::new(Action::Expire, TOO_OLD);
            } else if s.has(ON_DISK | IN_BUCKET) && age >= self.drop_local_ms {
                *d = Decision::new(Action::DropLocal, NOT_NEEDED);
            }
        }
        Ok(())
    }
}

tlp::export_policy!(TieredAge);

// Run with `cargo test`. The cases of `strandline policy test` check the compiled module.
#[cfg(test)]
mod tests {
    use super::*;
    use tlp::testing::{configure, TestPass};
    use tlp::Segment;

    #[test]
    fn old_segments_expire() {
        let policy: TieredAge = configure(r#"{"drop_local_ms": 100, "expire_ms": 1000}"#).unwrap();
        let segment = |max_timestamp, flags| {
            let mut s = Segment::default();
            (s.max_timestamp, s.flags) = (max_timestamp, flags);
            s
        };
        let mut pass = TestPass::new([segment(0, IN_BUCKET), segment(800, ON_DISK | IN_BUCKET), segment(900, ACTIVE)]);
        pass.head.now = 1000;
        let actions: Vec<Action> = pass.retain(&policy).unwrap().iter().map(|d| d.action).collect();
        assert_eq!(actions, [Action::Expire, Action::DropLocal, Action::Keep]);
    }
}
