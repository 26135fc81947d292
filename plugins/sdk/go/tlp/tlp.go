// Package tlp is what a policy of Strandline in Go is written with. It is the ABI "tlp",
// version 1 (docs/format/policy-abi.md), as Go sees it.
//
//	type keep struct {
//		Days int64 `json:"days"` // a setting; unknown ones are refused
//	}
//
//	func (k *keep) Valid() error { ... }
//	func (k *keep) Retain(p *tlp.Pass, out []tlp.Decision) error { ... }
//
//	func init() { tlp.Retention(&keep{Days: 7}) }
//	func main() {} // never runs
//
// What a policy does not say is kept. All times are milliseconds since 1970, all ends
// exclusive. A Pass or Batch is a view of what the host wrote and ends with the call.
package tlp

import (
	"iter"
	"unsafe"
)

// Settings are what a policy is made with: a struct with JSON tags. They are decoded into
// it, so what it holds before are the defaults.
type Settings interface {
	// Valid says what is wrong with them.
	Valid() error
}

// Retainer decides about segments.
type Retainer interface {
	Settings
	// Retain writes to out[i] what becomes of p.Segment(i).
	Retain(p *Pass, out []Decision) error
}

// Compactor decides about records.
type Compactor interface {
	Settings
	Compact(b *Batch, out *Verdicts) error
}

// Retention makes r the policy for segments. Call it in an init function.
func Retention(r Retainer) { settings, retainer = r, r }

// Compaction makes c the policy for records. One that is both is given to both.
func Compaction(c Compactor) { settings, compactor = c, c }

// Pass is a partition at one moment.
type Pass struct {
	magic                                 uint32
	header, stride                        uint16
	count, segments, topic, length, total uint32

	Flags                     uint32
	Now                       int64
	LogStart, LocalLogStart   int64
	HighWatermark, LastStable int64
	RemoteEnd                 int64 // what was verified in the bucket
	ProtectedEnd              int64 // nothing that ends above it is expired; 1<<63-1: nothing is protected
	Partition, LeaderEpoch    int32
	TotalBytes, LocalBytes    int64
	RetentionMs               int64 // the topic's setting, -1: no limit
	RetentionBytes            int64 // the same
}

// Flags of a pass or batch. Ignore those that you do not know.
const (
	Explain        = 1 // somebody will read the reasons
	DryRun         = 2 // nothing will be done
	CompactedTopic = 4 // of a pass
	DiskPressure   = 8 // of a pass: the disk is filling up
	LastBatch      = 4 // of a batch: the last one of its task
)

// Segment is a part of a partition.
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
	Sealed    = 8 // will never change
	Compacted = 16
	Held      = 32
	Uploading = 64
)

// Has reports whether all of flags are set.
func (s *Segment) Has(flags uint32) bool { return s.Flags&flags == flags }

// Decision is what becomes of a segment.
type Decision struct {
	Action Action
	Tier   uint8  // Local or Remote
	Reason uint16 // which of the manifest's
	Arg    uint32 // shown with the reason
}

// Action is what to do with a segment.
type Action uint8

// The actions. A policy proposes: what is not safe is not done.
const (
	Keep      Action = 0
	Offload   Action = 1 // copy it to the bucket
	DropLocal Action = 2 // remove it from local disk
	Expire    Action = 3 // remove it from everywhere
	PinLocal  Action = 4 // keep it on local disk
	Compact   Action = 6
)

// Where a segment is.
const (
	Local  = 0
	Remote = 1
)

// Len is how many segments there are.
func (p *Pass) Len() int { return int(p.count) }

// Segment returns one of them.
func (p *Pass) Segment(i int) *Segment {
	return item[Segment](unsafe.Pointer(p), p.segments, p.stride, i, p.count)
}

// Segments returns all of them, by offset and without holes.
func (p *Pass) Segments() iter.Seq2[int, *Segment] {
	return all[Segment](unsafe.Pointer(p), p.segments, p.stride, p.count)
}

// Topic is the name of the topic.
func (p *Pass) Topic() string { return string(part(unsafe.Pointer(p), p.total, p.topic, p.length)) }

// TopicBytes is the size of the whole topic, or -1 if unknown. It requires abi_minor 1.
func (p *Pass) TopicBytes() int64 { return p.appended(128) }

// FreeDiskBytes is the free space on the data disk, or -1 if unknown. It requires abi_minor 1.
func (p *Pass) FreeDiskBytes() int64 { return p.appended(136) }

func (p *Pass) appended(at uint32) int64 {
	if at+8 > uint32(p.header) {
		return -1
	}
	return int64(le.Uint64(part(unsafe.Pointer(p), p.total, at, 8)))
}

// Batch is some records of a partition.
type Batch struct {
	magic                       uint32
	header, stride              uint16
	count, records, blob, total uint32

	Flags            uint32
	ValuePrefix      uint32 // bytes of each value that are shown
	Now              int64
	BaseOffset       int64
	CleanBefore      int64 // nothing at or above it is asked about
	TombstoneHorizon int64 // tombstones from before it were seen by everybody
	LogStart         int64
	Seed             uint64 // the same in a replay
	Partition        int32
	Seq              uint32 // number of the batch in its task
	topic, length    uint32
}

// Record is one of them.
type Record struct {
	OffsetDelta         uint32 // from the batch's base
	Attributes          uint32
	Timestamp           int64
	key, keyLen, value  uint32
	ValueLen            uint32 // its true length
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
)

// Has reports whether all of attributes are set.
func (r *Record) Has(attributes uint32) bool { return r.Attributes&attributes == attributes }

// Len is how many records there are.
func (b *Batch) Len() int { return int(b.count) }

// Record returns one of them.
func (b *Batch) Record(i int) *Record {
	return item[Record](unsafe.Pointer(b), b.records, b.stride, i, b.count)
}

// Records returns all of them by offset.
func (b *Batch) Records() iter.Seq2[int, *Record] {
	return all[Record](unsafe.Pointer(b), b.records, b.stride, b.count)
}

// Topic is the name of the topic.
func (b *Batch) Topic() string { return string(b.part(b.topic, b.length)) }

// Key is the key of a record.
func (b *Batch) Key(r *Record) []byte { return b.part(r.key, r.keyLen) }

// Value is as much of a value as the manifest asks for (needs.value_prefix).
func (b *Batch) Value(r *Record) []byte { return b.part(r.value, min(r.ValueLen, b.ValuePrefix)) }

// Headers returns keys and values of headers, if the manifest asks for them.
func (b *Batch) Headers(r *Record) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for rest := b.part(r.headers, r.headersLen); len(rest) > 0; {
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

// Verdicts are what becomes of the records of a batch.
type Verdicts struct {
	drop    []byte
	reasons []uint16
}

// Drop drops record i. The reason is one of the manifest's.
func (v *Verdicts) Drop(i int, reason uint16) {
	v.drop[i] = 1
	if len(v.reasons) > 0 { // somebody will read it
		v.reasons[i] = reason
	}
}

// item returns item i of count, which begin at first.
func item[T any](head unsafe.Pointer, first uint32, stride uint16, i int, count uint32) *T {
	if uint(i) >= uint(count) {
		panic("there is no such segment or record")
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
