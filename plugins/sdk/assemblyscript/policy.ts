// Evicts uploaded segments from local disk after drop_local_ms, and expires them after expire_ms. A
// segment's age is that of its newest record.
import { Action, Decisions, Pass, SegmentFlag, Settings, configure, retention } from "./tlp";
export { tlp_abi_1, tlp_sizes, tlp_alloc, tlp_configure, tlp_retention } from "./tlp";

// Indexes into "reasons" in policy.json.
const NOT_NEEDED: u16 = 1, TOO_OLD: u16 = 2;

let dropLocal: i64, expire: i64; // milliseconds; expire -1: never

configure((s: Settings): string | null => {
  dropLocal = s.number("drop_local_ms", 86400000);
  expire = s.number("expire_ms", 2592000000);
  if (dropLocal < 0 || (expire >= 0 && expire < dropLocal)) return "drop_local_ms must not be negative or exceed expire_ms; set expire_ms to -1 to never expire";
  return null;
});

retention((p: Pass, out: Decisions): void => {
  let oldest = true; // only a prefix of the log can expire
  for (let i: u32 = 0; i < p.length; i++) {
    const s = p.segment(i);
    let age = p.now - s.maxTimestamp;
    if (s.maxTimestamp < 0 || age < 0) age = -1; // unknown or future timestamp: keep
    oldest = oldest && !s.has(SegmentFlag.Active) && expire >= 0 && age >= expire;
    if (oldest) out.set(i, Action.Expire, TOO_OLD);
    else if (s.has(SegmentFlag.OnDisk | SegmentFlag.InBucket) && age >= dropLocal) out.set(i, Action.DropLocal, NOT_NEEDED);
  }
});
