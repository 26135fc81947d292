//! Builds a policy's input for unit tests, which run on the author's machine. They do not read
//! policy.json or apply a node's rules and limits; `strandline policy test` does.

use super::*;
use std::cell::RefCell;

/// Creates a policy from its settings, a JSON object.
pub fn configure<P: Policy>(json: &str) -> Result<P, String> {
    let (mut quoted, mut escaped) = (false, false);
    let mut compact = json.to_string();
    compact.retain(|c| {
        quoted ^= c == '"' && !escaped;
        escaped = c == '\\' && !escaped;
        quoted || !c.is_whitespace()
    });
    Settings::parse(&compact).apply()
}

/// The input of a retention policy.
pub struct TestPass {
    /// Set its public fields, such as `now`.
    pub head: PassHead,
    pub topic: String,
    pub segments: Vec<Segment>,
    /// The data set.
    pub values: Values,
}

impl TestPass {
    pub fn new(segments: impl IntoIterator<Item = Segment>) -> TestPass {
        let head = PassHead { protected_end: i64::MAX, retention_ms: -1, retention_bytes: -1, ..Default::default() };
        TestPass { head, topic: "test".into(), segments: segments.into_iter().collect(), values: Vec::new() }
    }

    /// Calls a policy, and returns its decision for each segment.
    pub fn retain(&self, policy: &impl Policy) -> Result<Vec<Decision>, String> {
        let head = PassHead {
            stride: mem::size_of::<Segment>() as u16,
            count: self.segments.len() as u32,
            topic: mem::size_of_val(&self.segments[..]) as u32,
            topic_len: self.topic.len() as u32,
            ..self.head.clone()
        };
        let buffer = lay_out(&self.segments, self.topic.as_bytes());
        let mut out = vec![Decision::default(); self.segments.len()];
        DATASET.with(RefCell::take);
        VALUES.with(|v| v.replace(self.values.clone()));
        policy.retain(&Facts { head: &head, all: bytes(&buffer) }, &mut out)?;
        Ok(out)
    }
}

/// Keys and values.
pub type Headers = Vec<(Vec<u8>, Vec<u8>)>;

/// The keys and values of a data set.
pub type Values = Vec<(Vec<u8>, String)>;

/// An edit of a field.
#[derive(Clone, Debug, PartialEq)]
pub enum TestEdit {
    Redact,
    Remove,
    Set(Field<'static>),
}

/// A record of a [`TestBatch`].
#[derive(Clone, Debug, Default)]
pub struct TestRecord {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    pub headers: Headers,
    pub timestamp: i64,
    /// Such as `TOMBSTONE`, `NO_KEY` or `SUPERSEDED`.
    pub attributes: u32,
    pub newer: u32,
    /// The content of each path in policy.json.
    pub fields: Vec<TestField>,
}

/// The content of a path. One with `[*]` has `Many`.
#[derive(Clone, Debug)]
pub enum TestField {
    One(Field<'static>),
    Many(Vec<Field<'static>>),
}

impl TestRecord {
    pub fn new(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> TestRecord {
        TestRecord { key: key.into(), value: value.into(), ..Default::default() }
    }
}

/// The decision for a [`TestRecord`], and its content afterwards.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TestVerdict {
    pub dropped: bool,
    pub replaced: bool,
    pub reason: u16,
    pub value: Vec<u8>,
    pub headers: Headers,
    /// With their field indexes. They do not change `value`.
    pub edits: Vec<(usize, TestEdit)>,
}

/// The input of a compaction policy.
pub struct TestBatch {
    /// Set its public fields, such as `now` or `value_prefix`.
    pub head: BatchHead,
    pub topic: String,
    /// At consecutive offsets.
    pub records: Vec<TestRecord>,
    /// The keys that `in_dataset` finds.
    pub dataset: Vec<Vec<u8>>,
    /// A data set with values.
    pub values: Values,
}

#[repr(C)]
struct Entry(Record, u32, u32);

impl TestBatch {
    pub fn new(records: impl IntoIterator<Item = TestRecord>) -> TestBatch {
        let head = BatchHead { value_prefix: u32::MAX, ..Default::default() };
        let records = records.into_iter().collect();
        TestBatch { head, topic: "test".into(), records, dataset: Vec::new(), values: Vec::new() }
    }

    /// Calls a policy, and returns its verdict for each record.
    pub fn compact(&self, policy: &impl Policy) -> Result<Vec<TestVerdict>, String> {
        let (head, buffer) = self.build();
        let unchanged = |r: &TestRecord| TestVerdict {
            value: r.value.clone(),
            headers: r.headers.clone(),
            ..Default::default()
        };
        VERDICTS.with(|v| v.replace(self.records.iter().map(unchanged).collect()));
        DATASET.with(|d| d.replace(self.dataset.clone()));
        VALUES.with(|v| v.replace(self.values.clone()));
        let (mut drop, mut reasons) = (vec![0; self.records.len()], vec![0; self.records.len()]);
        let mut out = Verdicts { drop: &mut drop, reasons: &mut reasons };
        policy.compact(&Facts { head: &head, all: bytes(&buffer) }, &mut out)?;
        let mut verdicts = VERDICTS.with(RefCell::take);
        for (i, v) in verdicts.iter_mut().enumerate() {
            (v.dropped, v.reason) = (drop[i] != 0, reasons[i]);
            v.replaced &= !v.dropped;
        }
        Ok(verdicts)
    }

    fn build(&self) -> (BatchHead, Vec<u64>) {
        let width = self.records.iter().map(|r| r.fields.len()).max().unwrap_or(0);
        let (stride, count) = (mem::size_of::<Entry>() + width * FIELD_SIZE, self.records.len());
        let mut blob = Vec::new();
        let mut put = |data: &[u8]| {
            blob.extend_from_slice(data);
            ((stride * count + blob.len() - data.len()) as u32, data.len() as u32)
        };
        let (topic, topic_len) = put(self.topic.as_bytes());
        let mut entries = Vec::new();
        for (i, r) in self.records.iter().enumerate() {
            let ((key, key_len), (value, value_len)) = (put(&r.key), put(&r.value));
            let (headers, headers_len) = put(&encode_headers(r.headers.iter().map(|(k, v)| (&k[..], &v[..]))));
            let record = Record {
                offset_delta: i as u32,
                attributes: r.attributes | if value_len > self.head.value_prefix { VALUE_CUT } else { 0 },
                timestamp: r.timestamp,
                key_hash: if r.attributes & NO_KEY == 0 { xxhash64(&r.key) } else { 0 },
                key, key_len, value, value_len, headers, headers_len,
            };
            entries.extend_from_slice(bytes(&[Entry(record, r.newer, width as u32)]));
            for field in &r.fields {
                entries.extend(match field {
                    TestField::One(field) => field_entry(field, &mut put),
                    TestField::Many(all) => {
                        let elements: Vec<u8> = all.iter().flat_map(|f| field_entry(f, &mut put)).collect();
                        bytes(&[8 | (all.len() as u64) << 32, put(&elements).0 as u64]).to_vec()
                    }
                });
            }
            entries.resize((i + 1) * stride, 0);
        }
        let head = BatchHead { stride: stride as u16, count: count as u32, topic, topic_len, ..self.head.clone() };
        (head, lay_out(&entries, &blob))
    }
}

fn field_entry(field: &Field, put: &mut impl FnMut(&[u8]) -> (u32, u32)) -> Vec<u8> {
    let (kind, number, content) = field.encode();
    let (at, len) = put(content);
    bytes(&[kind as u64 | (len as u64) << 32, number.unwrap_or(at as u64)]).to_vec()
}

/// Copies items and their data to one aligned buffer. The header stays outside of it.
fn lay_out<T>(items: &[T], blob: &[u8]) -> Vec<u64> {
    let mut all = [bytes(items), blob].concat();
    all.resize((all.len() + 7) / 8 * 8, 0);
    all.chunks(8).map(|word| u64::from_ne_bytes(word.try_into().unwrap())).collect()
}

/// None of the items has padding.
fn bytes<T>(items: &[T]) -> &[u8] {
    unsafe { slice::from_raw_parts(items.as_ptr() as *const u8, mem::size_of_val(items)) }
}

thread_local! {
    static VERDICTS: RefCell<Vec<TestVerdict>> = RefCell::default();
    static DATASET: RefCell<Vec<Vec<u8>>> = RefCell::default();
    static VALUES: RefCell<Values> = RefCell::default();
}

pub(super) mod host {
    use super::*;

    pub unsafe fn log(_level: u32, text: *const u8, len: usize) {
        eprintln!("{}", String::from_utf8_lossy(slice::from_raw_parts(text, len)));
    }
    pub unsafe fn metric(_id: u32, _low: u32, _high: u32) {}
    pub unsafe fn valid_until(_low: u32, _high: u32) {}
    pub unsafe fn replace_value(record: usize, value: *const u8, len: usize) {
        replace(record, |v| v.value = slice::from_raw_parts(value, len).to_vec());
    }
    pub unsafe fn replace_headers(record: usize, headers: *const u8, len: usize) {
        let headers = decode_headers(slice::from_raw_parts(headers, len));
        replace(record, |v| v.headers = headers.map(|(key, value)| (key.to_vec(), value.to_vec())).collect());
    }
    pub unsafe fn in_dataset(key: *const u8, len: usize) -> u32 {
        let listed = DATASET.with(|d| d.borrow().iter().any(|k| k == slice::from_raw_parts(key, len)));
        (listed || lookup(key, len, [].as_mut_ptr(), 0) >= 0) as u32
    }
    pub unsafe fn lookup(key: *const u8, len: usize, to: *mut u8, capacity: usize) -> i32 {
        VALUES.with(|all| match all.borrow().iter().find(|(k, _)| k == slice::from_raw_parts(key, len)) {
            Some((_, value)) => {
                to.copy_from(value.as_ptr(), value.len().min(capacity));
                value.len() as i32
            }
            None => -1,
        })
    }
    pub unsafe fn edit_field(record: usize, field: usize, operation: u32, content: *const u8, len: usize) {
        let content: &'static [u8] = slice::from_raw_parts(content, len).to_vec().leak();
        let bits = if operation < 6 && len == 8 { u64::from_le_bytes(content.try_into().unwrap()) } else { 0 };
        let edit = match operation {
            REDACT => TestEdit::Redact,
            REMOVE => TestEdit::Remove,
            kind => TestEdit::Set(Field::decode(bytes(&[kind as u64 | (len as u64) << 32, bits]), content)),
        };
        replace(record, |v| v.edits.push((field, edit)));
    }
    fn replace(record: usize, change: impl FnOnce(&mut TestVerdict)) {
        VERDICTS.with(|all| {
            let verdict = &mut all.borrow_mut()[record];
            verdict.replaced = true;
            change(verdict)
        })
    }
}

/// Uses the seed 0. The SDK has no dependencies.
fn xxhash64(mut b: &[u8]) -> u64 {
    const P: [u64; 5] =
        [0x9e3779b185ebca87, 0xc2b2ae3d27d4eb4f, 0x165667b19e3779f9, 0x85ebca77c2b2ae63, 0x27d4eb2f165667c5];
    let mix = |h: u64, by: u32, times: u64, plus: u64| h.rotate_left(by).wrapping_mul(times).wrapping_add(plus);
    let round = |acc: u64, input: u64| mix(acc.wrapping_add(input.wrapping_mul(P[1])), 31, P[0], 0);
    let word = |b: &[u8]| u64::from_le_bytes(b[..8].try_into().unwrap());
    let (mut h, len) = (P[4], b.len() as u64);
    if b.len() >= 32 {
        let mut lanes = [P[0].wrapping_add(P[1]), P[1], 0, P[0].wrapping_neg()];
        while b.len() >= 32 {
            for lane in &mut lanes {
                (*lane, b) = (round(*lane, word(b)), &b[8..]);
            }
        }
        h = lanes.iter().zip([1, 7, 12, 18]).fold(0u64, |h, (lane, by)| h.wrapping_add(lane.rotate_left(by)));
        h = lanes.iter().fold(h, |h, &lane| mix(h ^ round(0, lane), 0, P[0], P[3]));
    }
    h = h.wrapping_add(len);
    while b.len() >= 8 {
        (h, b) = (mix(h ^ round(0, word(b)), 27, P[0], P[3]), &b[8..]);
    }
    if b.len() >= 4 {
        let half = u32::from_le_bytes(b[..4].try_into().unwrap()) as u64;
        (h, b) = (mix(h ^ half.wrapping_mul(P[0]), 23, P[1], P[2]), &b[4..]);
    }
    h = b.iter().fold(h, |h, &c| mix(h ^ (c as u64).wrapping_mul(P[4]), 11, P[0], 0));
    h = (h ^ h >> 33).wrapping_mul(P[1]);
    h = (h ^ h >> 29).wrapping_mul(P[2]);
    h ^ h >> 32
}
