// Reads every fact that there is: its output is a checksum of its input.
import { Action, Batch, Decisions, Pass, Settings, Tier, Verdicts, compaction, configure, retention } from "./tlp";
export { tlp_abi_1, tlp_sizes, tlp_alloc, tlp_configure, tlp_retention, tlp_compaction } from "./tlp";

let salt: i64 = 0, word = "", sum: u64 = 0, flag = false, numbers: i64[] = [], words: string[] = [];

function mix(v: u64): void { sum = (sum ^ v) * 1099511628211; }
function bytes(at: usize, len: u32): void { for (let i: u32 = 0; i < len; i++) mix(load<u8>(at + i)); }
function text(s: string): void { const b = String.UTF8.encode(s); bytes(changetype<usize>(b), b.byteLength); }
function fold(): u32 { return <u32>(sum ^ (sum >> 32)); }
function begin(): void {
  sum = 14695981039346656037; mix(salt); text(word);
  if (flag) mix(1);
  for (let i = 0; i < numbers.length; i++) mix(numbers[i]);
  for (let i = 0; i < words.length; i++) { text(words[i]); mix(0); }
}

configure((s: Settings): string | null => {
  salt = s.number("salt", 0);
  salt = s.number("salt", 0); // a setting that is read twice counts once
  word = s.text("word", "");
  flag = s.boolean("flag", false);
  numbers = s.numbers("numbers", []);
  words = s.texts("words", []);
  return null;
});

retention((p: Pass, out: Decisions): void => {
  if (salt == 13) throw new Error("broken on purpose");
  begin();
  mix(p.flags); mix(p.now); mix(p.logStart); mix(p.localLogStart); mix(p.highWatermark); mix(p.lastStable); mix(p.remoteEnd);
  mix(p.protectedEnd); mix(p.partition); mix(p.leaderEpoch); mix(p.totalBytes); mix(p.localBytes); mix(p.retentionMs); mix(p.retentionBytes);
  text(p.topic); mix(p.topicBytes); mix(p.freeDiskBytes);
  for (let i: u32 = 0; i < p.length; i++) {
    const s = p.segment(i);
    mix(s.base); mix(s.end); mix(s.size); mix(s.maxTimestamp); mix(s.firstTimestamp); mix(s.firstEpoch); mix(s.lastEpoch);
    mix(s.flags); mix(s.tier); mix(s.records);
    out.set(i, Action.PinLocal, <u16>(sum % 256), Tier.Remote, fold());
  }
});

compaction((b: Batch, out: Verdicts): void => {
  begin();
  mix(b.flags); mix(b.valuePrefix); mix(b.now); mix(b.baseOffset); mix(b.cleanBefore); mix(b.tombstoneHorizon); mix(b.logStart);
  mix(b.seed); mix(b.partition); mix(b.seq);
  text(b.topic);
  const head = sum; // a verdict must not depend on the records beside it
  for (let i: u32 = 0; i < b.length; i++) {
    sum = head;
    const r = b.record(i);
    mix(r.offsetDelta); mix(r.attributes); mix(r.timestamp); mix(r.valueLen); mix(r.keyHash);
    bytes(b.key(r), r.keyLen);
    bytes(b.value(r), b.shown(r));
    for (let h = b.headers(r); h.next();) {
      bytes(h.key, h.keyLen);
      bytes(h.value, h.valueLen);
    }
    if (fold() % 2) out.drop(i, <u16>(fold() >> 24));
  }
});
