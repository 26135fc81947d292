package plugins

import "github.com/strandline-io/strandline/tiers"

// Compactor decides which records of a segment survive compaction.
type Compactor interface {
	// Compact returns one verdict for each record, in order. After an error, no record is removed.
	Compact(b *Batch) ([]Verdict, error)
}

// Batch is the input of a compaction policy: records of one partition in offset order. It is
// unrelated to Kafka's record batches. Times are Unix milliseconds.
type Batch struct {
	Topic            string
	Partition        int32
	Flags            BatchFlags
	Now              int64
	BaseOffset       tiers.Offset // no record has a lower offset
	CleanBefore      tiers.Offset // exclusive end of the range being compacted
	TombstoneHorizon int64        // Now minus delete.retention.ms
	LogStart         tiers.Offset
	Seed             uint64 // the same for all batches of a task, and in a replay of it
	Seq              uint32 // number of the batch in its task, from 0

	Records []Record
}

// BatchFlags describe a batch. A policy must ignore unknown flags.
type BatchFlags uint32

// The flags of a batch.
const (
	BatchExplain BatchFlags = 1 << iota // the caller wants reasons
	BatchDryRun                         // the verdicts will not be applied
	BatchLast                           // the last batch of its task

	// BatchUncompacted marks a topic whose cleanup.policy lacks compact. No record is superseded there,
	// and records with a null key or value are ordinary records.
	BatchUncompacted
)

// Record is one record. A policy sees the key, and sees the value and headers only as far as its
// manifest requests and the operator grants.
type Record struct {
	Offset     tiers.Offset
	Timestamp  int64
	Superseded bool     // another record of the key is the survivor
	InTxn      bool     // written in a transaction, which was committed
	Key        []byte   // nil for a null key
	Value      []byte   // nil for a tombstone
	Headers    []Header // in their order

	// Newer counts the committed records of the key at higher offsets, below Batch.CleanBefore. It is
	// 0 for a null key, and unless the manifest sets Needs.Newer.
	Newer uint32

	// Fields has the content of each path in Manifest.Fields. A FieldCodec sets it.
	Fields []Field `json:",omitempty"`

	// NotLast is set if the record belongs to a group of Manifest.Thin whose last record is another one.
	NotLast bool `json:",omitempty"`
}

// Header is a header of a record.
type Header struct {
	Key   string
	Value []byte
}

// Verdict is the decision for one record.
type Verdict struct {
	Drop   bool
	Reason uint16 // index into the manifest's reasons; 0 without BatchExplain

	Replace *Replacement // nil unless the record is kept with another value or other headers
}

// NoReason is the Reason of a verdict that the host gives in place of the policy.
const NoReason = 1<<16 - 1

// Replacement is the new content of a record. The key, offset and timestamp never change.
type Replacement struct {
	Value      []byte // nil keeps the value
	SetHeaders bool   // Headers replace all headers of the record
	Headers    []Header

	// Edits are the policy's changes of fields, from which a FieldCodec derives Value.
	Edits []FieldEdit `json:",omitempty"`
}
