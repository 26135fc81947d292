// The AssemblyScript SDK for Strandline policies. It implements version 1 of the "tlp" ABI
// (docs/internals/format/policy-abi.md) without dependencies.
//
//	configure((s: Settings): string | null => ...);      returns null or an error message
//	retention((p: Pass, out: Decisions): void => ...);   out.set(i, ...) decides p.segment(i)
//	compaction((b: Batch, out: Verdicts): void => ...);  out.drop(i, reason)
//	export { tlp_abi_1, tlp_sizes, tlp_alloc, tlp_configure, tlp_retention } from "./tlp";
//
// The default decision is to keep. Times are Unix milliseconds, and end offsets are exclusive.
// Allocating a string or object for each record makes a policy about seven times slower.

/** A snapshot of a partition: the input of a retention policy. */
@unmanaged
export class Pass {
  private magic: u32;
  private header: u16;
  private stride: u16;
  private count: u32;
  private segments: u32;
  private topicAt: u32;
  private topicLen: u32;
  private total: u32;
  flags: u32; // PassFlag
  now: i64;
  logStart: i64;
  localLogStart: i64;
  highWatermark: i64;
  lastStable: i64;
  remoteEnd: i64; // end of the verified uploads
  protectedEnd: i64; // nothing that ends above it is expired; i64.MAX_VALUE: nothing is protected
  partition: i32;
  leaderEpoch: i32;
  totalBytes: i64;
  localBytes: i64;
  retentionMs: i64; // the topic's setting, -1: no limit
  retentionBytes: i64; // the topic's setting, -1: no limit

  get length(): u32 { return this.count; }
  get topic(): string { return text(part(changetype<usize>(this), this.total, this.topicAt, this.topicLen), this.topicLen); }
  /** The size of the whole topic, or -1 if unknown. */
  get topicBytes(): i64 { return this.appended(128); }
  /** The free space on the data disk, or -1 if unknown. */
  get freeDiskBytes(): i64 { return this.appended(136); }
  private appended(at: u32): i64 { return at + 8 > this.header ? -1 : load<i64>(part(changetype<usize>(this), this.total, at, 8)); }
  segment(i: u32): Segment {
    assert(i < this.count, "segment index out of range");
    return changetype<Segment>(changetype<usize>(this) + this.segments + i * this.stride);
  }
}

export enum PassFlag { Explain = 1, DryRun = 2, CompactedTopic = 4, DiskPressure = 8 }

@unmanaged
export class Segment {
  base: i64;
  end: i64;
  size: i64;
  maxTimestamp: i64; // -1: none
  firstTimestamp: i64; // -1: none; requires needs.first_timestamp in policy.json
  firstEpoch: i32;
  lastEpoch: i32;
  flags: u32; // SegmentFlag
  tier: u16;
  private reserved: u16;
  records: u32;
  private reserved2: u32;

  /** Whether all of these flags are set. */
  has(flags: u32): bool { return (this.flags & flags) == flags; }
}

export enum SegmentFlag { OnDisk = 1, InBucket = 2, Active = 4, Sealed = 8, Compacted = 16, Held = 32, Uploading = 64 }
/** Offload has no effect, because closed segments are always uploaded. */
export enum Action { Keep, Offload, DropLocal, Expire, PinLocal, Compact = 6 }
export enum Tier { Local, Remote }

/** The decisions for the segments of a pass. */
@unmanaged
export class Decisions {
  /** Decides segment i. reason is an index into the manifest's reasons; arg is shown with it. */
  set(i: u32, action: Action, reason: u16 = 0, tier: Tier = Tier.Local, arg: u32 = 0): void {
    assert(i < items, "segment or record index out of range");
    const at = changetype<usize>(this) + 8 * i;
    store<u8>(at, <u8>action);
    store<u8>(at, <u8>tier, 1);
    store<u16>(at, reason, 2);
    store<u32>(at, arg, 4);
  }
}

/** Records of one partition in offset order: the input of a compaction policy. */
@unmanaged
export class Batch {
  private magic: u32;
  private header: u16;
  private stride: u16;
  private count: u32;
  private records: u32;
  private blob: u32;
  private total: u32;
  flags: u32; // BatchFlag
  valuePrefix: u32; // bytes of each value that the policy can read
  now: i64;
  baseOffset: i64;
  cleanBefore: i64; // end of the range being compacted
  tombstoneHorizon: i64; // now minus delete.retention.ms
  logStart: i64;
  seed: u64; // the same in a replay
  partition: i32;
  seq: u32;
  private topicAt: u32;
  private topicLen: u32;

  get length(): u32 { return this.count; }
  get topic(): string { return text(this.part(this.topicAt, this.topicLen), this.topicLen); }
  record(i: u32): Record {
    assert(i < this.count, "record index out of range");
    return changetype<Record>(changetype<usize>(this) + this.records + i * this.stride);
  }
  /** The address of the key's r.keyLen bytes, for load<u8>(at). */
  key(r: Record): usize { return this.part(r.keyAt, r.keyLen); }
  /** The address of the value prefix that the manifest requests: this.shown(r) bytes. */
  value(r: Record): usize { return this.part(r.valueAt, this.shown(r)); }
  shown(r: Record): u32 {
    if (this.valuePrefix == 0 && !warnedOfValues) {
      warnedOfValues = true;
      log(Level.Warn, "values are empty, because policy.json lacks needs.value_prefix and the capability read_values");
    }
    return min(r.valueLen, this.valuePrefix);
  }
  /** The number of later records with the same key in the range being compacted. Requires needs.newer. */
  newer(r: Record): u32 {
    const tail = changetype<usize>(r) + offsetof<Record>();
    const counted = this.stride >= offsetof<Record>() + 8 && (load<u16>(tail, 6) & 1) == 0;
    assert(counted, "newer counts require needs.newer in policy.json");
    return load<u32>(tail);
  }
  /** The field at an index of "fields" in policy.json. */
  field(r: Record, index: u32): Field {
    const tail = changetype<usize>(r) + offsetof<Record>();
    const listed = this.stride >= offsetof<Record>() + 8 && index < load<u16>(tail, 4);
    assert(listed, 'field index out of range; list the paths under "fields" in policy.json');
    return changetype<Field>(tail + 8 + offsetof<Field>() * index);
  }
  /** The address of the f.length bytes of a String or Bytes. */
  content(f: Field): usize {
    assert(f.kind == FieldKind.String || f.kind == FieldKind.Bytes, "the field is neither a string nor bytes");
    return this.part(<u32>f.bits, f.length);
  }
  /** A copy of a String, or null for another kind. */
  text(f: Field): string | null { return f.kind == FieldKind.String ? text(this.content(f), f.length) : null; }
  /** One of the list.length fields of a List. */
  element(list: Field, i: u32): Field {
    assert(list.kind == FieldKind.List && i < list.length, "element index out of range");
    return changetype<Field>(this.part(<u32>list.bits + <u32>offsetof<Field>() * i, <u32>offsetof<Field>()));
  }
  /** A field as a key of a data set: a string or bytes as they are, an integer in decimal, or else null. */
  fieldKey(f: Field): ArrayBuffer | null {
    if (f.kind == FieldKind.Int) return String.UTF8.encode(f.int.toString());
    if (f.kind == FieldKind.Uint) return String.UTF8.encode(f.uint.toString());
    if (f.kind != FieldKind.String && f.kind != FieldKind.Bytes) return null;
    const key = new ArrayBuffer(f.length);
    memory.copy(changetype<usize>(key), this.content(f), f.length);
    return key;
  }
  /** Headers, if the manifest requests them: for (let h = b.headers(r); h.next();) ... */
  headers(r: Record): Headers { return new Headers(this.part(r.headersAt, r.headersLen), r.headersLen); }

  private part(at: u32, len: u32): usize { return part(changetype<usize>(this), this.total, at, len); }
}

export enum BatchFlag { Explain = 1, DryRun = 2, LastBatch = 4, Uncompacted = 8 }

@unmanaged
export class Record {
  offsetDelta: u32;
  attributes: u32; // Attribute
  timestamp: i64;
  keyAt: u32;
  keyLen: u32;
  valueAt: u32;
  valueLen: u32; // the full length of the value
  headersAt: u32;
  headersLen: u32;
  keyHash: u64; // xxHash64

  /** Whether all of these attributes are set. */
  has(attributes: u32): bool { return (this.attributes & attributes) == attributes; }
}

export enum Attribute {
  Tombstone = 1, NoKey = 2, InTransaction = 8, Superseded = 16, ValueCut = 32,
  NotLast = 64, // another record is the last of its group; requires "thin" in the manifest
}

export enum FieldKind {
  Missing, // also every field of a tombstone
  Null,
  Bool,
  Int,
  Uint, // an integer above the range of Int
  Float,
  String, // UTF-8 text, or the symbol of an enum
  Bytes,
  List, // the fields that a path with [*] selects, of which there is at least one
  Other, // an object, a list, or a number that no other kind can hold
}

/** The content of a record's value at one of the paths in policy.json. A getter of another kind panics. */
@unmanaged
export class Field {
  kind: FieldKind;
  length: u32; // the bytes of a String or Bytes, or the fields of a List
  bits: u64;

  get bool(): bool { return this.bitsOf(FieldKind.Bool) != 0; }
  get int(): i64 { return <i64>this.bitsOf(FieldKind.Int); }
  get uint(): u64 { return this.bitsOf(FieldKind.Uint); }
  get float(): f64 { return reinterpret<f64>(this.bitsOf(FieldKind.Float)); }
  private bitsOf(kind: FieldKind): u64 {
    assert(this.kind == kind, "the field has another kind; check its kind first");
    return this.bits;
  }
}

export class Headers {
  key: usize = 0;
  keyLen: u32 = 0;
  value: usize = 0;
  valueLen: u32 = 0;
  private end: usize;

  constructor(private at: usize, len: u32) { this.end = at + len; }
  next(): bool {
    if (this.at >= this.end) return false;
    this.keyLen = load<u16>(this.take(2));
    this.key = this.take(this.keyLen);
    this.valueLen = load<u32>(this.take(4));
    this.value = this.take(this.valueLen);
    return true;
  }
  private take(len: u32): usize {
    assert(len <= this.end - this.at);
    this.at += len;
    return this.at - len;
  }
}

/** The decisions for the records of a batch. */
@unmanaged
export class Verdicts {
  /** Drops a record. reason is an index into the manifest's reasons. */
  drop(i: u32, reason: u16 = 0): void {
    assert(i < items, "segment or record index out of range");
    store<u8>(changetype<usize>(this) + i, 1);
    if (reasons != 0) store<u16>(reasons + 2 * i, reason); // only if the host requested reasons
  }
  /**
   * Keeps a record with a copy of the len bytes at the address value. Requires the capability "replace",
   * and fails the pass for a Tombstone or ValueCut record. The policy must leave the new value unchanged
   * when it sees the record again.
   */
  replaceValue(i: u32, value: usize, len: u32, reason: u16 = 0): void {
    assert(i < items, "segment or record index out of range");
    hostReplaceValue(i, value, len);
    if (reasons != 0) store<u16>(reasons + 2 * i, reason);
  }
  /** Keeps a record with the list instead of all of its headers. Requires "replace" and needs.headers. */
  replaceHeaders(i: u32, list: HeaderList, reason: u16 = 0): void {
    assert(i < items, "segment or record index out of range");
    hostReplaceHeaders(i, list.bytes.dataStart, list.bytes.length);
    if (reasons != 0) store<u16>(reasons + 2 * i, reason);
  }
  /**
   * Keeps a record with the fields at an index of "fields" redacted, as a rule would do it. Like all edits, it
   * requires the capability "replace". If the schema forbids one edit of a record, the node applies none of
   * them and counts the record.
   */
  redactField(i: u32, index: u32, reason: u16 = 0): void { this.edit(i, index, 16, 0, 0, reason); }
  /** Keeps a record without the fields at an index of "fields". In Avro they become null. */
  removeField(i: u32, index: u32, reason: u16 = 0): void { this.edit(i, index, 17, 0, 0, reason); }
  /** Keeps a record with null in the fields at an index of "fields". */
  setFieldToNull(i: u32, index: u32, reason: u16 = 0): void { this.edit(i, index, FieldKind.Null, 0, 0, reason); }
  /** Keeps a record with a bool, a number, a string or an ArrayBuffer in the fields at an index of "fields". */
  setField<T>(i: u32, index: u32, value: T, reason: u16 = 0): void {
    const number = memory.data(8);
    if (isString<T>()) {
      const utf8 = String.UTF8.encode(changetype<string>(value));
      this.edit(i, index, FieldKind.String, changetype<usize>(utf8), utf8.byteLength, reason);
    } else if (value instanceof ArrayBuffer) {
      this.edit(i, index, FieldKind.Bytes, changetype<usize>(value), changetype<ArrayBuffer>(value).byteLength, reason);
    } else if (isFloat<T>()) {
      store<f64>(number, <f64>value);
      this.edit(i, index, FieldKind.Float, number, 8, reason);
    } else {
      store<i64>(number, <i64>value);
      const kind = isBoolean<T>() ? FieldKind.Bool : isSigned<T>() ? FieldKind.Int : FieldKind.Uint;
      this.edit(i, index, kind, number, 8, reason);
    }
  }
  private edit(i: u32, index: u32, operation: u32, content: usize, len: u32, reason: u16): void {
    assert(i < items, "segment or record index out of range");
    hostEditField(i, index, operation, content, len);
    if (reasons != 0) store<u16>(reasons + 2 * i, reason);
  }
}

/** The new headers of a record. */
export class HeaderList {
  bytes: u8[] = [];

  /** Appends a copy of the header whose key and value are at these addresses. */
  add(key: usize, keyLen: u32, value: usize, valueLen: u32): void {
    assert(keyLen <= 0xffff, "a header key exceeds 65,535 bytes");
    const from = this.bytes.length;
    this.bytes.length = from + 6 + keyLen + valueLen;
    const at = this.bytes.dataStart + from;
    store<u16>(at, <u16>keyLen);
    memory.copy(at + 2, key, keyLen);
    store<u32>(at + 2 + keyLen, valueLen);
    memory.copy(at + 6 + keyLen, value, valueLen);
  }
}

/**
 * Whether the data set that is attached with the policy has the len bytes at the address key.
 * It works only within a compaction or retention call.
 */
export function inDataSet(key: usize, len: u32): bool { return hostInDataSet(key, len) != 0; }

/** The value of a key in the policy's data set, or null. */
export function lookup(key: usize, len: u32): string | null {
  const value = memory.data(255), size = hostLookup(key, len, value, 255);
  return size < 0 ? null : text(value, size);
}

@external("tlp", "lookup") declare function hostLookup(key: usize, len: u32, value: usize, capacity: u32): i32;
@external("tlp", "edit_field") declare function hostEditField(i: u32, field: u32, op: u32, at: usize, len: u32): void;
@external("tlp", "replace_value") declare function hostReplaceValue(record: u32, value: usize, len: u32): void;
@external("tlp", "replace_headers") declare function hostReplaceHeaders(record: u32, headers: usize, len: u32): void;
@external("tlp", "in_dataset") declare function hostInDataSet(key: usize, len: u32): u32;

/** Settings: one JSON object. Each getter returns its fallback if the setting is absent. */
export class Settings {
  bad: string | null = null;
  private names: string[] = [];
  private values: string[] = []; // JSON
  private known: string[] = [];

  constructor(json: string) {
    const items = split(json);
    for (let i = 0; i + 1 < items.length; i += 2) {
      this.names.push(unquote(items[i]));
      this.values.push(items[i + 1]);
    }
  }

  private find(name: string): string | null {
    const i = this.names.indexOf(name);
    if (i < 0) return null;
    this.known.push(name);
    return this.values[i];
  }
  number(name: string, fallback: i64): i64 {
    const v = this.find(name);
    return v === null ? fallback : this.parseNumber(name, v);
  }
  text(name: string, fallback: string): string {
    const v = this.find(name);
    return v === null ? fallback : this.parseText(name, v);
  }
  boolean(name: string, fallback: bool): bool {
    const v = this.find(name);
    if (v === null) return fallback;
    if (v != "true" && v != "false") this.bad = name + ": expected true or false, not " + v;
    return v == "true";
  }
  numbers(name: string, fallback: i64[]): i64[] {
    const v = this.find(name);
    if (v === null) return fallback;
    const items = this.parseList(name, v), out: i64[] = [];
    for (let i = 0; i < items.length; i++) out.push(this.parseNumber(name, items[i]));
    return out;
  }
  texts(name: string, fallback: string[]): string[] {
    const v = this.find(name);
    if (v === null) return fallback;
    const items = this.parseList(name, v);
    for (let i = 0; i < items.length; i++) items[i] = this.parseText(name, items[i]);
    return items;
  }
  private parseNumber(name: string, v: string): i64 {
    const n = I64.parseInt(v);
    if (n.toString() != v) this.bad = name + ": expected an integer, not " + v;
    return n;
  }
  private parseText(name: string, v: string): string {
    if (!v.startsWith('"')) this.bad = name + ": expected a string, not " + v;
    return unquote(v);
  }
  private parseList(name: string, v: string): string[] {
    if (v.startsWith("[")) return split(v);
    this.bad = name + ": expected a list, not " + v;
    return [];
  }
  /** Returns the error to report, or null. A setting of the wrong type takes precedence over the policy's own error. */
  settle(rejected: string | null): string | null {
    if (this.bad !== null) return this.bad;
    if (rejected !== null) return rejected;
    for (let i = 0; i < this.names.length; i++) {
      if (!this.known.includes(this.names[i])) return "there is no setting " + this.names[i];
    }
    return null;
  }
}

/** Splits an object or array into names and values. The host sends valid JSON without whitespace. */
function split(json: string): string[] {
  const QUOTE = 0x22, BACKSLASH = 0x5c, COMMA = 0x2c, COLON = 0x3a;
  const items: string[] = [];
  let from = 1, depth = 0, quoted = false;
  for (let i = 1; i < json.length - 1; i++) {
    const c = json.charCodeAt(i);
    if (c == QUOTE) quoted = !quoted;
    else if (quoted) i += c == BACKSLASH ? 1 : 0;
    else if (c == 0x5b || c == 0x7b) depth++; // [ {
    else if (c == 0x5d || c == 0x7d) depth--; // ] }
    else if (depth == 0 && (c == COMMA || c == COLON)) {
      items.push(json.substring(from, i));
      from = i + 1;
    }
  }
  if (from < json.length - 1) items.push(json.substring(from, json.length - 1));
  return items;
}

/** Decodes a JSON string. */
function unquote(json: string): string {
  const codes: i32[] = [];
  for (let i = 1; i < json.length - 1; i++) {
    if (json.charCodeAt(i) != 0x5c) codes.push(json.charCodeAt(i));
    else if (json.charAt(++i) == "u") {
      codes.push(I32.parseInt(json.substr(i + 1, 4), 16));
      i += 4;
    } else {
      const control = "nrtbf".indexOf(json.charAt(i));
      codes.push(control < 0 ? json.charCodeAt(i) : "\n\r\t\b\f".charCodeAt(control));
    }
  }
  return String.fromCharCodes(codes);
}

// The registered callbacks.
let onConfigure: (s: Settings) => string | null = (_s: Settings): string | null => null;
let onRetention: ((p: Pass, out: Decisions) => void) | null = null;
let onCompaction: ((b: Batch, out: Verdicts) => void) | null = null;
let items: u32 = 0; // segments or records in the current call
let reasons: usize = 0;

export function configure(f: (s: Settings) => string | null): void { onConfigure = f; }
export function retention(f: (p: Pass, out: Decisions) => void): void { onRetention = f; }
export function compaction(f: (b: Batch, out: Verdicts) => void): void { onCompaction = f; }

// Logging, and the counters declared in the manifest.
@external("tlp", "log") declare function hostLog(level: u32, text: usize, len: u32): void;
@external("tlp", "metric") declare function hostMetric(id: u32, low: u32, high: u32): void;
let warnedOfValues = false;
export enum Level { Trace = 1, Debug, Info, Warn, Error }
export function log(level: Level, text: string): void {
  const utf8 = String.UTF8.encode(text);
  hostLog(level, changetype<usize>(utf8), utf8.byteLength);
}
export function count(metric: u32, n: u64): void { hostMetric(metric, <u32>n, <u32>(n >> 32)); }

@external("tlp", "valid_until") declare function hostValidUntil(low: u32, high: u32): void;
/**
 * Declares that no verdict of this batch changes before a time, in Unix milliseconds.
 * The earliest of several calls counts.
 */
export function validUntil(at: i64): void { hostValidUntil(<u32>at, <u32>(at >> 32)); }

/** Handles a throw or a failed assertion. The build passes it to asc with --use abort. */
export function abort(message: string | null, file: string | null, line: u32, _column: u32): void {
  const place = file === null ? "" : " at " + file + ":" + line.toString();
  log(Level.Error, "panic" + place + ": " + (message === null ? "assertion failed" : message));
  unreachable();
}

// The exports. No policy code is on the stack when the host calls them, so they can collect
// garbage.
export function tlp_abi_1(): void {}

// It makes the build choose an ABI version that has the sizes of the topic and the disk.
export function tlp_sizes(): void {}

export function tlp_alloc(size: u32): usize { return heap.alloc(size); }

export function tlp_configure(json: usize, len: u32): i32 {
  const s = new Settings(text(json, len));
  const why = s.settle(onConfigure(s));
  if (why === null) return 0;
  log(Level.Error, why);
  return -2;
}

export function tlp_retention(input: usize, len: u32, out: usize, capacity: u32): i32 {
  if (!validInput(input, len, 0x31524c54, 24, 128, offsetof<Segment>())) return -3;
  if (onRetention === null) return -5;
  const size: u32 = 16 + 8 * items;
  if (capacity < size) return -4;
  begin(out, size, 0x31444c54);
  onRetention!(changetype<Pass>(input), changetype<Decisions>(out + 16));
  __collect();
  return size;
}

export function tlp_compaction(input: usize, len: u32, out: usize, capacity: u32): i32 {
  if (!validInput(input, len, 0x31434c54, 20, 96, offsetof<Record>())) return -3;
  if (onCompaction === null) return -5;
  const explain = (changetype<Batch>(input).flags & BatchFlag.Explain) != 0;
  const at: u32 = 16 + ((items + 1) & ~1);
  const size: u32 = explain ? at + 2 * items : 16 + items;
  if (capacity < size) return -4;
  begin(out, size, 0x31564c54);
  reasons = explain ? out + at : 0;
  onCompaction!(changetype<Batch>(input), changetype<Verdicts>(out + 16));
  __collect();
  return size;
}

/** Validates the input's header and bounds, and sets items. */
function validInput(input: usize, len: u32, magic: u32, totalAt: usize, head: u32, item: usize): bool {
  if (len < head || load<u32>(input) != magic) return false;
  items = load<u32>(input, 8);
  const stride = load<u16>(input, 6), first = load<u32>(input, 12), total = load<u32>(input + totalAt);
  return stride >= item && (first | stride) % 8 == 0 && total <= len && <u64>first + <u64>items * stride <= total;
}

/** Returns the address of a range of the input. */
function part(input: usize, total: u32, at: u32, len: u32): usize {
  assert(<u64>at + len <= total);
  return input + at;
}

function begin(out: usize, size: u32, magic: u32): void {
  memory.fill(out, 0, size);
  store<u32>(out, magic);
  store<u32>(out, items, 4);
}

function text(at: usize, len: u32): string { return String.UTF8.decodeUnsafe(at, len); }
