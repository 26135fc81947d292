//! Reads every fact that there is: its output is a checksum of its input.

use tlp::{Action, Batch, Decision, Pass, Policy, Settings, Tier, Verdicts};

struct Reader {
    salt: i64,
    word: String,
    flag: bool,
    numbers: Vec<i64>,
    words: Vec<String>,
}

struct Sum(u64);

impl Sum {
    fn mix(&mut self, v: u64) {
        self.0 = (self.0 ^ v).wrapping_mul(1099511628211);
    }
    fn all(&mut self, vs: &[i64]) {
        vs.iter().for_each(|v| self.mix(*v as u64));
    }
    fn bytes(&mut self, b: &[u8]) {
        b.iter().for_each(|c| self.mix(*c as u64));
    }
    fn fold(&self) -> u32 {
        (self.0 ^ self.0 >> 32) as u32
    }
}

impl Reader {
    fn begin(&self) -> Sum {
        let mut s = Sum(14695981039346656037);
        s.mix(self.salt as u64);
        s.bytes(self.word.as_bytes());
        if self.flag {
            s.mix(1);
        }
        s.all(&self.numbers);
        for w in &self.words {
            s.bytes(w.as_bytes());
            s.mix(0);
        }
        s
    }
}

impl Policy for Reader {
    fn configure(s: &Settings) -> Result<Self, String> {
        s.number("salt", 0)?; // a setting that is read twice counts once
        Ok(Reader { salt: s.number("salt", 0)?, word: s.text("word", "")?, flag: s.boolean("flag", false)?, numbers: s.numbers("numbers", &[])?, words: s.texts("words", &[])? })
    }

    fn retain(&self, p: &Pass, out: &mut [Decision]) -> Result<(), String> {
        assert!(self.salt != 13, "broken on purpose");
        let mut sum = self.begin();
        sum.all(&[p.flags as i64, p.now, p.log_start, p.local_log_start, p.high_watermark, p.last_stable, p.remote_end, p.protected_end]);
        sum.all(&[p.partition as i64, p.leader_epoch as i64, p.total_bytes, p.local_bytes, p.retention_ms, p.retention_bytes]);
        sum.bytes(p.topic().as_bytes());
        sum.all(&[p.topic_bytes(), p.free_disk_bytes()]);
        for (s, d) in p.segments().zip(out) {
            sum.all(&[s.base, s.end, s.size, s.max_timestamp, s.first_timestamp, s.first_epoch as i64, s.last_epoch as i64]);
            sum.all(&[s.flags as i64, s.tier as i64, s.records as i64]);
            *d = Decision { action: Action::PinLocal, tier: Tier::Remote, reason: (sum.0 % 256) as u16, arg: sum.fold() };
        }
        Ok(())
    }

    fn compact(&self, b: &Batch, out: &mut Verdicts) -> Result<(), String> {
        let mut sum = self.begin();
        sum.all(&[b.flags as i64, b.value_prefix as i64, b.now, b.base_offset, b.clean_before, b.tombstone_horizon, b.log_start]);
        sum.all(&[b.seed as i64, b.partition as i64, b.seq as i64]);
        sum.bytes(b.topic().as_bytes());
        let head = sum.0; // a verdict must not depend on the records beside it
        for (i, r) in b.records().enumerate() {
            sum.0 = head;
            sum.all(&[r.offset_delta as i64, r.attributes as i64, r.timestamp, r.value_len as i64, r.key_hash as i64]);
            sum.bytes(b.key(r));
            sum.bytes(b.value(r));
            for (key, value) in b.headers(r) {
                sum.bytes(key);
                sum.bytes(value);
            }
            if sum.fold() % 2 == 1 {
                out.drop(i, (sum.fold() >> 24) as u16);
            }
        }
        Ok(())
    }
}

tlp::export_policy!(Reader);
