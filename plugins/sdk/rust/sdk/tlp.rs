//! The Rust SDK for Strandline policies. It implements version 1 of the "tlp" ABI
//! (docs/internals/format/policy-abi.md) without dependencies.
//!
//! Implement [`Policy`] and pass it to [`export_policy!`]. The default decision is to keep. Times
//! are Unix milliseconds, and end offsets are exclusive. To call a policy from a unit test, use the
//! module `testing`.
#![allow(dead_code, clippy::all)]

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::Deref;
use std::{mem, slice, str};

#[cfg(not(target_arch = "wasm32"))]
#[path = "tlp-testing.rs"]
pub mod testing;

/// A policy. Implement the methods for the kinds that `policy.json` declares.
pub trait Policy: Sized {
    /// Reads the settings. Settings that it does not read are rejected.
    fn configure(settings: &Settings) -> Result<Self, String>;

    /// Stores the decision for `pass.segment(i)` in `out[i]`.
    fn retain(&self, _pass: &Pass, _out: &mut [Decision]) -> Result<(), String> {
        Err("this policy does not implement retention".into())
    }

    /// Decides which records to drop or replace.
    fn compact(&self, _batch: &Batch, _out: &mut Verdicts) -> Result<(), String> {
        Err("this policy does not implement compaction".into())
    }
}

/// A policy's input. It dereferences to its header.
pub struct Facts<'a, H> {
    head: &'a H,
    all: &'a [u8],
}

impl<H> Deref for Facts<'_, H> {
    type Target = H;
    fn deref(&self) -> &H {
        self.head
    }
}

impl<H> Facts<'_, H> {
    fn part(&self, from: u32, len: u32) -> &[u8] {
        &self.all[from as usize..][..len as usize]
    }
    fn item<T>(&self, from: u32, stride: u16, i: usize) -> &T {
        let item = &self.all[from as usize + i * stride as usize..][..mem::size_of::<T>()];
        unsafe { &*(item.as_ptr() as *const T) } // the host aligns items to 8 bytes
    }
}

/// A snapshot of a partition: the input of a retention policy.
pub type Pass<'a> = Facts<'a, PassHead>;

#[repr(C)]
#[derive(Clone, Default)]
pub struct PassHead {
    magic: u32,
    header: u16,
    stride: u16,
    count: u32,
    segments: u32,
    topic: u32,
    topic_len: u32,
    total: u32,
    pub flags: u32,
    pub now: i64,
    pub log_start: i64,
    pub local_log_start: i64,
    pub high_watermark: i64,
    pub last_stable: i64,
    /// The end of the verified uploads.
    pub remote_end: i64,
    /// Nothing that ends above it is expired; `i64::MAX`: nothing is protected.
    pub protected_end: i64,
    pub partition: i32,
    pub leader_epoch: i32,
    pub total_bytes: i64,
    pub local_bytes: i64,
    /// The topic's settings, -1: no limit.
    pub retention_ms: i64,
    pub retention_bytes: i64,
}

/// Flags of a [`Pass`] or a [`Batch`].
pub const EXPLAIN: u32 = 1;
pub const DRY_RUN: u32 = 2;
pub const COMPACTED_TOPIC: u32 = 4; // of a pass
pub const DISK_PRESSURE: u32 = 8; // of a pass
pub const LAST_BATCH: u32 = 4; // of a batch
pub const UNCOMPACTED: u32 = 8; // of a batch: the topic is not compacted, so no record is superseded

#[repr(C)]
#[derive(Clone, Default)]
pub struct Segment {
    pub base: i64,
    pub end: i64,
    pub size: i64,
    /// -1: none.
    pub max_timestamp: i64,
    /// -1: none; requires needs.first_timestamp in policy.json.
    pub first_timestamp: i64,
    pub first_epoch: i32,
    pub last_epoch: i32,
    pub flags: u32,
    pub tier: u16,
    reserved: u16,
    pub records: u32,
    reserved2: u32,
}

/// Flags of a [`Segment`].
pub const ON_DISK: u32 = 1;
pub const IN_BUCKET: u32 = 2;
pub const ACTIVE: u32 = 4;
pub const SEALED: u32 = 8;
pub const COMPACTED: u32 = 16;
pub const HELD: u32 = 32;
pub const UPLOADING: u32 = 64;

impl Segment {
    /// Whether all of these flags are set.
    pub fn has(&self, flags: u32) -> bool {
        self.flags & flags == flags
    }
}

#[repr(u8)]
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Action {
    #[default]
    Keep,
    /// No effect, because closed segments are always uploaded.
    Offload,
    DropLocal,
    Expire,
    PinLocal,
    Compact = 6,
}

#[repr(u8)]
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Tier {
    #[default]
    Local,
    Remote,
}

#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Decision {
    pub action: Action,
    pub tier: Tier,
    /// An index into the manifest's reasons.
    pub reason: u16,
    /// Shown with the reason.
    pub arg: u32,
}

impl Decision {
    pub fn new(action: Action, reason: u16) -> Decision {
        Decision {
            action,
            reason,
            ..Decision::default()
        }
    }
}

impl Pass<'_> {
    /// The size of the whole topic, or -1 if unknown.
    pub fn topic_bytes(&self) -> i64 {
        self.appended(128)
    }
    /// The free space on the data disk, or -1 if unknown.
    pub fn free_disk_bytes(&self) -> i64 {
        self.appended(136)
    }
    fn appended(&self, at: u32) -> i64 {
        if at + 8 > self.header as u32 {
            return -1;
        }
        i64::from_le_bytes(self.part(at, 8).try_into().unwrap())
    }
    pub fn len(&self) -> usize {
        self.count as usize
    }
    #[track_caller]
    pub fn segment(&self, i: usize) -> &Segment {
        assert!(i < self.len(), "segment index out of range");
        self.item(self.segments, self.stride, i)
    }
    /// All segments, contiguous and in offset order.
    pub fn segments(&self) -> impl Iterator<Item = &Segment> + '_ {
        (0..self.len()).map(move |i| self.segment(i))
    }
    pub fn topic(&self) -> &str {
        str::from_utf8(self.part(self.topic, self.topic_len)).unwrap_or("")
    }
}

/// Records of one partition in offset order: the input of a compaction policy.
pub type Batch<'a> = Facts<'a, BatchHead>;

#[repr(C)]
#[derive(Clone, Default)]
pub struct BatchHead {
    magic: u32,
    header: u16,
    stride: u16,
    count: u32,
    records: u32,
    blob: u32,
    total: u32,
    pub flags: u32,
    pub value_prefix: u32,
    pub now: i64,
    pub base_offset: i64,
    pub clean_before: i64,
    /// `now` minus `delete.retention.ms`.
    pub tombstone_horizon: i64,
    pub log_start: i64,
    pub seed: u64,
    pub partition: i32,
    pub seq: u32,
    topic: u32,
    topic_len: u32,
}

#[repr(C)]
pub struct Record {
    pub offset_delta: u32,
    pub attributes: u32,
    pub timestamp: i64,
    key: u32,
    key_len: u32,
    value: u32,
    /// The full length of the value.
    pub value_len: u32,
    headers: u32,
    headers_len: u32,
    /// xxHash64 of the key.
    pub key_hash: u64,
}

/// Attributes of a [`Record`].
pub const TOMBSTONE: u32 = 1;
pub const NO_KEY: u32 = 2;
pub const IN_TRANSACTION: u32 = 8;
pub const SUPERSEDED: u32 = 16;
pub const VALUE_CUT: u32 = 32;
/// Another record is the last of its group. Requires `thin` in the manifest.
pub const NOT_LAST: u32 = 64;

impl Record {
    /// Whether all of these attributes are set.
    pub fn has(&self, attributes: u32) -> bool {
        self.attributes & attributes == attributes
    }
}

impl Batch<'_> {
    pub fn len(&self) -> usize {
        self.count as usize
    }
    #[track_caller]
    pub fn record(&self, i: usize) -> &Record {
        assert!(i < self.len(), "record index out of range");
        self.item(self.records, self.stride, i)
    }
    pub fn records(&self) -> impl Iterator<Item = &Record> + '_ {
        (0..self.len()).map(move |i| self.record(i))
    }
    pub fn topic(&self) -> &str {
        str::from_utf8(self.part(self.topic, self.topic_len)).unwrap_or("")
    }
    pub fn key<'b>(&'b self, r: &Record) -> &'b [u8] {
        self.part(r.key, r.key_len)
    }
    /// The prefix of the value that the manifest requests (`needs.value_prefix`).
    pub fn value<'b>(&'b self, r: &Record) -> &'b [u8] {
        use std::sync::atomic::{AtomicBool, Ordering};
        static WARNED: AtomicBool = AtomicBool::new(false);
        if self.value_prefix == 0 && !WARNED.swap(true, Ordering::Relaxed) {
            log(WARN, "values are empty, because policy.json lacks needs.value_prefix and the capability read_values");
        }
        self.part(r.value, r.value_len.min(self.value_prefix))
    }
    /// The number of later records with the same key in the range being compacted. Requires
    /// `needs.newer`.
    #[track_caller]
    pub fn newer(&self, r: &Record) -> u32 {
        let tail = self.tail(r);
        let counted = tail.len() >= 8 && tail[6] & NO_NEWER == 0;
        assert!(counted, "newer counts require needs.newer in policy.json");
        u32::from_le_bytes(tail[..4].try_into().unwrap())
    }
    /// The field at an index of `fields` in policy.json.
    #[track_caller]
    pub fn field<'b>(&'b self, r: &Record, index: usize) -> Field<'b> {
        let tail = self.tail(r);
        let listed = tail.len() >= 8 && index < u16::from_le_bytes([tail[4], tail[5]]) as usize;
        assert!(listed, "field index out of range; list the paths under \"fields\" in policy.json");
        Field::decode(&tail[8 + index * FIELD_SIZE..], self.all)
    }
    /// The rest of a record's entry: its newer count and its fields.
    fn tail(&self, r: &Record) -> &[u8] {
        let at = r as *const Record as usize - self.all.as_ptr() as usize;
        &self.all[at..][mem::size_of::<Record>()..self.stride as usize]
    }
    /// Key and value of each header, if the manifest requests them.
    pub fn headers<'b>(&'b self, r: &Record) -> impl Iterator<Item = (&'b [u8], &'b [u8])> + 'b {
        decode_headers(self.part(r.headers, r.headers_len))
    }
}

const NO_NEWER: u8 = 1;
const FIELD_SIZE: usize = 16;
const REDACT: u32 = 16;
const REMOVE: u32 = 17;

/// The content of a record's value at one of the paths in policy.json.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Field<'a> {
    /// Also every field of a tombstone.
    Missing,
    Null,
    Bool(bool),
    Int(i64),
    /// An integer above the range of `Int`.
    Uint(u64),
    Float(f64),
    /// A string, or the symbol of an enum.
    Text(&'a str),
    Bytes(&'a [u8]),
    /// The fields that a path with `[*]` selects, of which there is at least one.
    List(Elements<'a>),
    /// An object, a list, or a number that no other variant can hold.
    Other,
}

impl<'a> Field<'a> {
    fn decode(entry: &[u8], all: &'a [u8]) -> Field<'a> {
        let len = u32::from_le_bytes(entry[4..8].try_into().unwrap()) as usize;
        let bits = u64::from_le_bytes(entry[8..16].try_into().unwrap());
        let content = |size: usize| &all[bits as usize..][..size];
        match entry[0] {
            0 => Field::Missing,
            1 => Field::Null,
            2 => Field::Bool(bits != 0),
            3 => Field::Int(bits as i64),
            4 => Field::Uint(bits),
            5 => Field::Float(f64::from_bits(bits)),
            6 => Field::Text(str::from_utf8(content(len)).unwrap()),
            7 => Field::Bytes(content(len)),
            8 => Field::List(Elements { entries: content(len * FIELD_SIZE), all }),
            _ => Field::Other,
        }
    }
    /// The kind in the ABI, and a number or the content.
    fn encode(&self) -> (u32, Option<u64>, &'a [u8]) {
        match *self {
            Field::Missing => (0, None, &[]),
            Field::Null => (1, None, &[]),
            Field::Bool(b) => (2, Some(b as u64), &[]),
            Field::Int(n) => (3, Some(n as u64), &[]),
            Field::Uint(n) => (4, Some(n), &[]),
            Field::Float(n) => (5, Some(n.to_bits()), &[]),
            Field::Text(text) => (6, None, text.as_bytes()),
            Field::Bytes(bytes) => (7, None, bytes),
            Field::List(_) => (8, None, &[]),
            Field::Other => (9, None, &[]),
        }
    }
    /// The field as a key of a data set: a string or bytes as they are, and an integer in decimal.
    pub fn key(&self) -> Option<Cow<'a, [u8]>> {
        match *self {
            Field::Int(n) => Some(n.to_string().into_bytes().into()),
            Field::Uint(n) => Some(n.to_string().into_bytes().into()),
            Field::Text(text) => Some(text.as_bytes().into()),
            Field::Bytes(bytes) => Some(bytes.into()),
            _ => None,
        }
    }
}

/// Iterates over the fields of a [`Field::List`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Elements<'a> {
    entries: &'a [u8],
    all: &'a [u8],
}

impl<'a> Iterator for Elements<'a> {
    type Item = Field<'a>;
    fn next(&mut self) -> Option<Field<'a>> {
        let entry = self.entries.get(..FIELD_SIZE)?;
        self.entries = &self.entries[FIELD_SIZE..];
        Some(Field::decode(entry, self.all))
    }
}

fn decode_headers(mut rest: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let (len, more) = rest.split_at(2);
        let (key, more) = more.split_at(u16::from_le_bytes(len.try_into().unwrap()) as usize);
        let (len, more) = more.split_at(4);
        let (value, more) = more.split_at(u32::from_le_bytes(len.try_into().unwrap()) as usize);
        rest = more;
        Some((key, value))
    })
}

#[track_caller]
fn encode_headers<'h>(headers: impl IntoIterator<Item = (&'h [u8], &'h [u8])>) -> Vec<u8> {
    let mut all = Vec::new();
    for (key, value) in headers {
        let key_len = u16::try_from(key.len()).expect("a header key exceeds 65,535 bytes");
        all.extend_from_slice(&key_len.to_le_bytes());
        all.extend_from_slice(key);
        all.extend_from_slice(&(value.len() as u32).to_le_bytes());
        all.extend_from_slice(value);
    }
    all
}

/// The decisions for the records of a [`Batch`].
pub struct Verdicts<'a> {
    drop: &'a mut [u8],
    reasons: &'a mut [u16],
}

impl Verdicts<'_> {
    /// Drops a record. `reason` is an index into the manifest's reasons.
    #[track_caller]
    pub fn drop(&mut self, i: usize, reason: u16) {
        self.drop[i] = 1;
        self.cite(i, reason);
    }
    /// Keeps a record with a copy of `value`. Requires the capability `replace`, and fails the pass
    /// for a `TOMBSTONE` or `VALUE_CUT` record. The policy must leave the new value unchanged when it
    /// sees the record again.
    pub fn replace_value(&mut self, i: usize, value: &[u8], reason: u16) {
        unsafe { host::replace_value(i, value.as_ptr(), value.len()) };
        self.cite(i, reason);
    }
    /// Keeps a record with these keys and values instead of all of its headers. Requires the
    /// capability `replace` and `needs.headers`.
    #[track_caller]
    pub fn replace_headers<'h>(
        &mut self,
        i: usize,
        headers: impl IntoIterator<Item = (&'h [u8], &'h [u8])>,
        reason: u16,
    ) {
        let all = encode_headers(headers);
        unsafe { host::replace_headers(i, all.as_ptr(), all.len()) };
        self.cite(i, reason);
    }
    /// Keeps a record with the fields at an index of `fields` redacted, as a rule would do it. Like all
    /// edits, it requires the capability `replace`. If the schema forbids one edit of a record, the node
    /// applies none of them and counts the record.
    pub fn redact_field(&mut self, i: usize, index: usize, reason: u16) {
        self.edit(i, index, REDACT, &[], reason);
    }
    /// Keeps a record without the fields at an index of `fields`. In Avro they become null.
    pub fn remove_field(&mut self, i: usize, index: usize, reason: u16) {
        self.edit(i, index, REMOVE, &[], reason);
    }
    /// Keeps a record with another value in the fields at an index of `fields`. The policy must not
    /// change the result again.
    #[track_caller]
    pub fn set_field(&mut self, i: usize, index: usize, value: Field, reason: u16) {
        let settable = !matches!(value, Field::Missing | Field::List(_) | Field::Other);
        assert!(settable, "a field cannot be set to Missing, List or Other");
        match value.encode() {
            (kind, Some(number), _) => self.edit(i, index, kind, &number.to_le_bytes(), reason),
            (kind, None, content) => self.edit(i, index, kind, content, reason),
        }
    }
    fn edit(&mut self, i: usize, index: usize, operation: u32, content: &[u8], reason: u16) {
        unsafe { host::edit_field(i, index, operation, content.as_ptr(), content.len()) };
        self.cite(i, reason);
    }
    fn cite(&mut self, i: usize, reason: u16) {
        if let Some(r) = self.reasons.get_mut(i) {
            *r = reason; // only if the host requested reasons
        }
    }
}

/// Whether the data set that is attached with the policy has the key. It works only within
/// `compact` and `retain`.
pub fn in_dataset(key: &[u8]) -> bool {
    unsafe { host::in_dataset(key.as_ptr(), key.len()) != 0 }
}

/// The value of a key in the policy's data set.
pub fn lookup(key: &[u8]) -> Option<String> {
    let mut value = [0; 255];
    let len = unsafe { host::lookup(key.as_ptr(), key.len(), value.as_mut_ptr(), value.len()) };
    Some(String::from_utf8_lossy(&value[..usize::try_from(len).ok()?]).into())
}

/// Settings: one JSON object. Each getter returns its default if the setting is absent.
pub struct Settings {
    all: Vec<Setting>,
}

struct Setting {
    name: String,
    value: String, // JSON
    known: Cell<bool>,
}

impl Settings {
    fn parse(json: &str) -> Settings {
        let setting = |pair: &[&str]| Setting {
            name: unquote(pair[0]).unwrap_or_default(),
            value: pair[1].into(),
            known: Cell::new(false),
        };
        let all = split(json).chunks_exact(2).map(setting).collect();
        Settings { all }
    }
    fn apply<P: Policy>(&self) -> Result<P, String> {
        let policy = P::configure(self)?;
        match self.all.iter().find(|s| !s.known.get()) {
            Some(unknown) => Err(format!("there is no setting {}", unknown.name)),
            None => Ok(policy),
        }
    }
    /// The JSON text of a setting, for a parser such as serde_json.
    pub fn json(&self, name: &str) -> Option<&str> {
        let setting = self.all.iter().find(|s| s.name == name)?;
        setting.known.set(true);
        Some(&setting.value)
    }
    pub fn number(&self, name: &str, default: i64) -> Result<i64, String> {
        self.get(name, default, "an integer", |v| v.parse().ok())
    }
    pub fn text(&self, name: &str, default: &str) -> Result<String, String> {
        self.get(name, default.into(), "a string", unquote)
    }
    pub fn boolean(&self, name: &str, default: bool) -> Result<bool, String> {
        self.get(name, default, "true or false", |v| v.parse().ok())
    }
    pub fn numbers(&self, name: &str, default: &[i64]) -> Result<Vec<i64>, String> {
        self.get(name, default.into(), "a list of integers", |v| {
            list(v, |item| item.parse().ok())
        })
    }
    pub fn texts(&self, name: &str, default: &[&str]) -> Result<Vec<String>, String> {
        let default = default.iter().map(|s| s.to_string()).collect();
        self.get(name, default, "a list of strings", |v| list(v, unquote))
    }
    fn get<T>(&self, name: &str, default: T, want: &str, parse: Parser<T>) -> Result<T, String> {
        match self.json(name) {
            None => Ok(default),
            Some(v) => parse(v).ok_or_else(|| format!("{}: expected {}, not {}", name, want, v)),
        }
    }
}

type Parser<T> = fn(&str) -> Option<T>;

/// Splits an object or array into names and values. The host sends valid JSON without whitespace.
fn split(json: &str) -> Vec<&str> {
    let mut items = Vec::new();
    let (mut from, mut depth, mut quoted, mut escaped) = (1, 0, false, false);
    for (i, c) in json.bytes().enumerate().skip(1) {
        match c {
            _ if escaped => escaped = false,
            b'"' => quoted = !quoted,
            _ if quoted => escaped = c == b'\\',
            b'[' | b'{' => depth += 1,
            b']' | b'}' if depth > 0 => depth -= 1,
            b',' | b':' | b']' | b'}' if depth == 0 && i > from => {
                items.push(&json[from..i]);
                from = i + 1;
            }
            _ => {}
        }
    }
    items
}

fn list<T>(json: &str, parse: Parser<T>) -> Option<Vec<T>> {
    json.strip_prefix('[')?;
    split(json).into_iter().map(parse).collect()
}

/// Decodes a JSON string. The host never writes surrogate pairs.
fn unquote(json: &str) -> Option<String> {
    let mut chars = json.strip_prefix('"')?.strip_suffix('"')?.chars();
    let mut out = String::new();
    while let Some(c) = chars.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        out.push(match chars.next()? {
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'b' => '\x08',
            'f' => '\x0c',
            'u' => {
                let hex: String = chars.by_ref().take(4).collect();
                char::from_u32(u32::from_str_radix(&hex, 16).ok()?)?
            }
            literal => literal,
        });
    }
    Some(out)
}

/// Log levels.
pub const TRACE: u32 = 1;
pub const DEBUG: u32 = 2;
pub const INFO: u32 = 3;
pub const WARN: u32 = 4;
pub const ERROR: u32 = 5;

/// Writes a line to the node's log.
pub fn log(level: u32, text: &str) {
    unsafe { host::log(level, text.as_ptr(), text.len()) }
}

/// Declares that no verdict of this batch changes before a time, in Unix milliseconds.
/// The earliest of several calls counts.
pub fn valid_until(at: i64) {
    unsafe { host::valid_until(at as u32, (at >> 32) as u32) }
}

/// Adds to a counter that the manifest names.
pub fn count(metric: u32, n: u64) {
    unsafe { host::metric(metric, n as u32, (n >> 32) as u32) }
}

#[cfg(not(target_arch = "wasm32"))]
use testing::host;

#[cfg(target_arch = "wasm32")]
mod host {
    #[link(wasm_import_module = "tlp")]
    extern "C" {
        pub fn log(level: u32, text: *const u8, len: usize);
        pub fn metric(id: u32, low: u32, high: u32);
        pub fn valid_until(low: u32, high: u32);
        pub fn replace_value(record: usize, value: *const u8, len: usize);
        pub fn replace_headers(record: usize, headers: *const u8, len: usize);
        pub fn in_dataset(key: *const u8, len: usize) -> u32;
        pub fn edit_field(record: usize, field: usize, operation: u32, content: *const u8, len: usize);
        pub fn lookup(key: *const u8, len: usize, value: *mut u8, capacity: usize) -> i32;
    }
}

/// Defines the module's exports.
#[macro_export]
macro_rules! export_policy {
    ($policy:ty) => {
        static mut POLICY: Option<$policy> = None; // one thread, and configure is called before the others

        #[no_mangle]
        extern "C" fn tlp_abi_1() {}
        #[no_mangle] // makes the build choose an ABI version that has topic_bytes and free_disk_bytes
        extern "C" fn tlp_sizes() {}
        #[no_mangle]
        extern "C" fn tlp_alloc(size: usize) -> usize {
            $crate::tlp::exports::alloc(size)
        }
        #[no_mangle]
        unsafe extern "C" fn tlp_configure(json: *const u8, len: usize) -> i32 {
            $crate::tlp::exports::configure(json, len, &mut *std::ptr::addr_of_mut!(POLICY))
        }
        #[no_mangle]
        unsafe extern "C" fn tlp_retention(
            input: *const u8,
            len: usize,
            out: *mut u8,
            capacity: usize,
        ) -> i32 {
            $crate::tlp::exports::retention(&*std::ptr::addr_of!(POLICY), input, len, out, capacity)
        }
        #[no_mangle]
        unsafe extern "C" fn tlp_compaction(
            input: *const u8,
            len: usize,
            out: *mut u8,
            capacity: usize,
        ) -> i32 {
            $crate::tlp::exports::compaction(&*std::ptr::addr_of!(POLICY), input, len, out, capacity)
        }
    };
}

/// The implementation of [`export_policy!`].
pub mod exports {
    use super::*;

    const BAD_SETTINGS: i32 = -2;
    const BAD_INPUT: i32 = -3;
    const TOO_SMALL: i32 = -4;
    const INTERNAL: i32 = -1;
    const HEAD: usize = 16;

    pub fn alloc(size: usize) -> usize {
        let mut buffer = Vec::<u64>::new();
        match buffer.try_reserve_exact((size + 7) / 8) {
            Ok(()) => mem::ManuallyDrop::new(buffer).as_mut_ptr() as usize,
            Err(_) => 0,
        }
    }

    pub unsafe fn configure<P: Policy>(json: *const u8, len: usize, to: &mut Option<P>) -> i32 {
        std::panic::set_hook(Box::new(|info| {
            let payload = info.payload();
            let message = payload.downcast_ref::<String>().map(String::as_str);
            let message = message.or(payload.downcast_ref::<&str>().copied()).unwrap_or("no message");
            match info.location() {
                Some(at) => log(ERROR, &format!("panic at {}:{}: {}", at.file(), at.line(), message)),
                None => log(ERROR, &format!("panic: {}", message)),
            }
        }));
        let json = str::from_utf8(slice::from_raw_parts(json, len)).unwrap_or("");
        match Settings::parse(json).apply() {
            Ok(p) => {
                *to = Some(p);
                0
            }
            Err(why) => {
                log(ERROR, &why);
                BAD_SETTINGS
            }
        }
    }

    /// Writes as much of an error message as fits to the output buffer. The host takes the rest from the log.
    unsafe fn fail(why: &str, out: *mut u8, capacity: usize) -> i32 {
        log(ERROR, why);
        if capacity >= 2 {
            let len = why.len().min(capacity - 2).min(512);
            *(out as *mut u16) = len as u16;
            out.add(2).copy_from(why.as_ptr(), len);
        }
        INTERNAL
    }

    /// Validates the input. Both headers start alike, except for the position of the length.
    unsafe fn read<'a, H, T>(
        input: *const u8,
        len: usize,
        magic: &[u8; 4],
        total_at: usize,
    ) -> Option<Facts<'a, H>> {
        let all = slice::from_raw_parts(input, len);
        let word = |i: usize| u32::from_le_bytes(all[i..i + 4].try_into().unwrap()) as u64;
        if len < mem::size_of::<H>() || !all.starts_with(magic) {
            return None;
        }
        let (stride, count, first, total) = (word(4) >> 16, word(8), word(12), word(total_at));
        if stride < mem::size_of::<T>() as u64
            || (first | stride) % 8 != 0
            || total > len as u64
            || first + count * stride > total
        {
            return None;
        }
        Some(Facts {
            head: &*(input as *const H),
            all: &all[..total as usize],
        })
    }

    /// Initializes the output to keep everything.
    unsafe fn begin(out: *mut u8, size: usize, magic: &[u8; 4], count: usize) {
        out.write_bytes(0, size);
        out.copy_from(magic.as_ptr(), 4);
        *(out.add(4) as *mut u32) = count as u32;
    }

    pub unsafe fn retention<P: Policy>(
        policy: &Option<P>,
        input: *const u8,
        len: usize,
        out: *mut u8,
        capacity: usize,
    ) -> i32 {
        let pass: Pass = match read::<_, Segment>(input, len, b"TLR1", 24) {
            Some(p) => p,
            None => return BAD_INPUT,
        };
        let size = HEAD + pass.len() * mem::size_of::<Decision>();
        if capacity < size {
            return TOO_SMALL;
        }
        begin(out, size, b"TLD1", pass.len());
        let decisions = slice::from_raw_parts_mut(out.add(HEAD) as *mut Decision, pass.len());
        match policy.as_ref().unwrap().retain(&pass, decisions) {
            Ok(()) => size as i32,
            Err(why) => fail(&why, out, capacity),
        }
    }

    pub unsafe fn compaction<P: Policy>(
        policy: &Option<P>,
        input: *const u8,
        len: usize,
        out: *mut u8,
        capacity: usize,
    ) -> i32 {
        let batch: Batch = match read::<_, Record>(input, len, b"TLC1", 20) {
            Some(b) => b,
            None => return BAD_INPUT,
        };
        let (n, explain) = (batch.len(), batch.flags & EXPLAIN != 0);
        let reasons = HEAD + (n + 1) / 2 * 2;
        let size = if explain { reasons + 2 * n } else { HEAD + n };
        if capacity < size {
            return TOO_SMALL;
        }
        begin(out, size, b"TLV1", n);
        let mut verdicts = Verdicts {
            drop: slice::from_raw_parts_mut(out.add(HEAD), n),
            reasons: slice::from_raw_parts_mut(
                out.add(reasons) as *mut u16,
                if explain { n } else { 0 },
            ),
        };
        match policy.as_ref().unwrap().compact(&batch, &mut verdicts) {
            Ok(()) => size as i32,
            Err(why) => fail(&why, out, capacity),
        }
    }
}
