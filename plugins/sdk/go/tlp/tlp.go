// Package tlp is the Go SDK for Strandline policies. It implements version 1 of the "tlp" ABI
// (docs/internals/format/policy-abi.md).
//
//	type keep struct {
//		Days int64 `json:"days"` // a setting; unknown settings are rejected
//	}
//
//	func (k *keep) Valid() error { ... }
//	func (k *keep) Retain(p *tlp.Pass, out []tlp.Decision) error { ... }
//
//	func init() { tlp.Retention(&keep{Days: 7}) }
//	func main() {} // never runs
//
// The default decision is to keep. Times are Unix milliseconds, and end offsets are exclusive. A
// Pass or Batch is valid only during the call. To call a policy from a unit test, use TestPass or
// TestBatch.
package tlp

import (
	"iter"
	"unsafe"
)

// Settings is a struct with JSON tags into which the topic's settings are decoded. Its initial
// values are the defaults.
type Settings interface {
	// Valid returns an error if the settings are invalid.
	Valid() error
}

// Retainer is a retention policy.
type Retainer interface {
	Settings
	// Retain stores the decision for p.Segment(i) in out[i].
	Retain(p *Pass, out []Decision) error
}

// Compactor is a compaction policy.
type Compactor interface {
	Settings
	// Compact calls out.Drop for each record to remove, and functions such as RedactField or
	// ReplaceValue for each record to change.
	Compact(b *Batch, out *Verdicts) error
}

// Retention registers r as the retention policy. Call it in an init function.
func Retention(r Retainer) { settings, retainer = r, r }

// Compaction registers c as the compaction policy. For a policy of both kinds, pass the same value
// to Retention and Compaction.
func Compaction(c Compactor) { settings, compactor = c, c }

// Pass is a snapshot of a partition.
type Pass struct {
	magic                                 uint32
	header, stride                        uint16
	count, segments, topic, length, total uint32

	Flags                     uint32
	Now                       int64
	LogStart, LocalLogStart   int64
	HighWatermark, LastStable int64
	RemoteEnd                 int64 // end of the verified uploads
	ProtectedEnd              int64 // nothing that ends above it is expired; 1<<63-1: nothing is protected
	Partition, LeaderEpoch    int32
	TotalBytes, LocalBytes    int64
	RetentionMs               int64 // the topic's setting, -1: no limit
	RetentionBytes            int64 // the topic's setting, -1: no limit
}

// Flags of a pass or batch. Ignore those that you do not know.
const (
	Explain        = 1 // the host wants reasons
	DryRun         = 2 // the decisions will not be applied
	CompactedTopic = 4 // pass only: the topic is compacted
	DiskPressure   = 8 // pass only: the disk is filling up
	LastBatch      = 4 // batch only: the last batch of its task
	Uncompacted    = 8 // batch only: the topic is not compacted, so no record is superseded
)

// Segment describes a log segment in any tier.
type Segment struct {
	Base, End             int64
	Size                  int64
	MaxTimestamp          int64 // -1: none
	FirstTimestamp        int64 // -1: none; requires needs.first_timestamp in policy.json
	FirstEpoch, LastEpoch int32
	Flags                 uint32
	Tier, _               uint16
	Records, _            uint32
}

// Flags of a segment.
const (
	OnDisk    = 1
	InBucket  = 2 // verified
	Active    = 4 // still written to
	Sealed    = 8 // closed
	Compacted = 16
	Held      = 32
	Uploading = 64
)

// Has reports whether all of flags are set.
func (s *Segment) Has(flags uint32) bool { return s.Flags&flags == flags }

// Decision is the proposal for one segment.
type Decision struct {
	Action Action
	Tier   uint8  // Local or Remote
	Reason uint16 // index into the manifest's reasons
	Arg    uint32 // shown with the reason
}

// Action is what to do with a segment.
type Action uint8

// The actions. The node applies them only within its safety limits.
const (
	Keep      Action = 0
	Offload   Action = 1 // no effect, because closed segments are always uploaded
	DropLocal Action = 2 // remove it from local disk
	Expire    Action = 3 // delete it from every tier
	PinLocal  Action = 4 // keep it on local disk
	Compact   Action = 6
)

// The storage tiers.
const (
	Local  = 0
	Remote = 1
)

// Len returns the number of segments.
func (p *Pass) Len() int { return int(p.count) }

// Segment returns the segment at index i.
func (p *Pass) Segment(i int) *Segment {
	return item[Segment](unsafe.Pointer(p), p.segments, p.stride, i, p.count)
}

// Segments iterates over the segments, which are contiguous and in offset order.
func (p *Pass) Segments() iter.Seq2[int, *Segment] {
	return all[Segment](unsafe.Pointer(p), p.segments, p.stride, p.count)
}

// Topic is the name of the topic.
func (p *Pass) Topic() string { return string(part(unsafe.Pointer(p), p.total, p.topic, p.length)) }

// TopicBytes is the size of the whole topic, or -1 if unknown.
func (p *Pass) TopicBytes() int64 { return p.appended(128) }

// FreeDiskBytes is the free space on the data disk, or -1 if unknown.
func (p *Pass) FreeDiskBytes() int64 { return p.appended(136) }

func (p *Pass) appended(at uint32) int64 {
	if at+8 > uint32(p.header) {
		return -1
	}
	return int64(le.Uint64(part(unsafe.Pointer(p), p.total, at, 8)))
}

// Batch holds records of one partition in offset order.
type Batch struct {
	magic                       uint32
	header, stride              uint16
	count, records, blob, total uint32

	Flags            uint32
	ValuePrefix      uint32 // bytes of each value that the policy can read
	Now              int64
	BaseOffset       int64
	CleanBefore      int64 // end of the range being compacted
	TombstoneHorizon int64 // Now minus delete.retention.ms
	LogStart         int64
	Seed             uint64 // a random seed that is the same in a replay
	Partition        int32
	Seq              uint32 // number of the batch in its task
	topic, length    uint32
}

// Record is one record of a Batch.
type Record struct {
	OffsetDelta         uint32 // from the batch's base
	Attributes          uint32
	Timestamp           int64
	key, keyLen, value  uint32
	ValueLen            uint32 // the full length of the value
	headers, headersLen uint32
	KeyHash             uint64 // xxHash64
}

// Attributes of a record.
const (
	Tombstone     = 1
	NoKey         = 2
	InTransaction = 8
	Superseded    = 16 // a newer record has its key
	ValueCut      = 32
	NotLast       = 64 // another record is the last of its group; requires "thin" in the manifest
)

// Has reports whether all of attributes are set.
func (r *Record) Has(attributes uint32) bool { return r.Attributes&attributes == attributes }

// Len returns the number of records.
func (b *Batch) Len() int { return int(b.count) }

// Record returns the record at index i.
func (b *Batch) Record(i int) *Record {
	return item[Record](unsafe.Pointer(b), b.records, b.stride, i, b.count)
}

// Records iterates over the records in offset order.
func (b *Batch) Records() iter.Seq2[int, *Record] {
	return all[Record](unsafe.Pointer(b), b.records, b.stride, b.count)
}

// Topic is the name of the topic.
func (b *Batch) Topic() string { return string(b.part(b.topic, b.length)) }

// Key is the key of a record.
func (b *Batch) Key(r *Record) []byte { return b.part(r.key, r.keyLen) }

// Value returns the prefix of the value that the manifest requests (needs.value_prefix).
// Without that request, the value is empty and the first call logs a warning.
func (b *Batch) Value(r *Record) []byte {
	if b.ValuePrefix == 0 && !warnedOfValues {
		warnedOfValues = true
		Log(Warn, "values are empty, because policy.json lacks needs.value_prefix and the capability read_values")
	}
	return b.part(r.value, min(r.ValueLen, b.ValuePrefix))
}

var warnedOfValues bool

// Newer returns the number of later records with the same key in the range being compacted. It
// requires needs.newer. r must come from b, and not be a copy.
func (b *Batch) Newer(r *Record) uint32 {
	tail := b.tail(r)
	if tail == nil || tail.flags&noNewer != 0 {
		panic("newer counts require needs.newer in policy.json")
	}
	return tail.newer
}

// InDataSet reports whether the data set that is attached with the policy has the key. It works only
// within Compact and Retain.
func InDataSet(key []byte) bool {
	return hostInDataSet(unsafe.Pointer(unsafe.SliceData(key)), uint32(len(key))) != 0
}

// Headers iterates over the header keys and values, if the manifest requests them.
func (b *Batch) Headers(r *Record) iter.Seq2[[]byte, []byte] {
	return decodeHeaders(b.part(r.headers, r.headersLen))
}

func decodeHeaders(all []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for rest := all; len(rest) > 0; {
			key, more := cut(rest[2:], uint32(le.Uint16(rest)))
			value, next := cut(more[4:], le.Uint32(more))
			if !yield(key, value) {
				return
			}
			rest = next
		}
	}
}

func (b *Batch) part(from, length uint32) []byte {
	return part(unsafe.Pointer(b), b.total, from, length)
}

// Verdicts holds the decisions for the records of a batch.
type Verdicts struct {
	drop    []byte
	reasons []uint16
}

// Drop drops record i. reason is an index into the manifest's reasons.
func (v *Verdicts) Drop(i int, reason uint16) {
	v.drop[i] = 1
	v.cite(i, reason)
}

// ReplaceValue keeps record i with a copy of value, which is empty if nil. It requires the capability
// "replace", and fails the pass for a Tombstone or a ValueCut record. The policy must leave the new
// value unchanged when it sees the record again.
//
// It is not a method, because a module that uses reflection keeps every method, and would then
// require ABI 1.2.
func ReplaceValue(v *Verdicts, i int, value []byte, reason uint16) {
	hostReplaceValue(uint32(i), unsafe.Pointer(unsafe.SliceData(value)), uint32(len(value)))
	v.cite(i, reason)
}

// Forever is the time for ValidUntil if no verdict depends on the time.
const Forever = 1<<63 - 1

// ValidUntil declares that no verdict of this batch changes before a time, in Unix milliseconds. The earliest of
// several calls counts. Passes over an uncompacted topic can skip the records until then.
func ValidUntil(at int64) { hostValidUntil(uint32(at), uint32(at>>32)) }

// Header is a header of a record.
type Header struct{ Key, Value []byte }

// ReplaceHeaders keeps record i with these headers instead of all of its own. It requires the
// capability "replace" and needs.headers.
func ReplaceHeaders(v *Verdicts, i int, headers []Header, reason uint16) {
	all := encodeHeaders(headers)
	hostReplaceHeaders(uint32(i), unsafe.Pointer(unsafe.SliceData(all)), uint32(len(all)))
	v.cite(i, reason)
}

func encodeHeaders(headers []Header) (all []byte) {
	for _, h := range headers {
		if len(h.Key) > 0xffff {
			panic("a header key exceeds 65,535 bytes")
		}
		all = append(le.AppendUint16(all, uint16(len(h.Key))), h.Key...)
		all = append(le.AppendUint32(all, uint32(len(h.Value))), h.Value...)
	}
	return all
}

func (v *Verdicts) cite(i int, reason uint16) {
	if len(v.reasons) > 0 { // the host requested reasons
		v.reasons[i] = reason
	}
}

// item returns item i of count, which begin at first.
func item[T any](head unsafe.Pointer, first uint32, stride uint16, i int, count uint32) *T {
	if uint(i) >= uint(count) {
		panic("segment or record index out of range")
	}
	return (*T)(unsafe.Add(head, int(first)+i*int(stride)))
}

func all[T any](head unsafe.Pointer, first uint32, stride uint16, count uint32) iter.Seq2[int, *T] {
	return func(yield func(int, *T) bool) {
		for i := range int(count) {
			if !yield(i, item[T](head, first, stride, i, count)) {
				return
			}
		}
	}
}

func cut(b []byte, n uint32) (head, rest []byte) { return b[:n:n], b[n:] }
