package batch

import (
	"fmt"

	"github.com/strandline-io/strandline/tiers"
)

// Rules are a topic's constraints on each record. The zero value has none.
type Rules struct {
	Keys   bool  // require a key, for compacted topics
	Oldest int64 // minimum timestamp in Unix milliseconds; 0 means no limit
	Newest int64 // maximum timestamp; 0 means no limit
}

// RecordError identifies an invalid record that caused its batch to be rejected.
type RecordError struct {
	Index  int32 // in the batch, from 0
	Reason string
}

// RecordErrors lists the invalid records of a rejected batch (KIP-467).
type RecordErrors struct {
	First []RecordError // at most maxRecordErrors
	All   int           // total number of invalid records
}

// maxRecordErrors limits the listed records, so that the response cannot be much larger than the
// batch.
const maxRecordErrors = 100

func (e *RecordErrors) Error() string {
	return fmt.Sprintf("record %d of the batch is invalid (invalid records in total: %d): %s", e.First[0].Index, e.All, e.First[0].Reason)
}

// violations collects the records of a batch that break the rules.
type violations struct {
	RecordErrors
	timestamp bool // a timestamp is among the reasons
}

// check applies the rules to record i. A timestamp of -1 means none and is always accepted.
func (v *violations) check(r Rules, i int32, timestamp int64, hasKey bool) {
	switch {
	case r.Keys && !hasKey:
		v.add(i, func() string { return "a compacted topic requires a key, but the record has none" })
	case timestamp == -1:
	case r.Oldest > 0 && timestamp < r.Oldest:
		v.addTimestamp(i, timestamp, "before", r.Oldest)
	case r.Newest > 0 && timestamp > r.Newest:
		v.addTimestamp(i, timestamp, "after", r.Newest)
	}
}

func (v *violations) addTimestamp(i int32, timestamp int64, side string, bound int64) {
	v.timestamp = true
	v.add(i, func() string {
		return fmt.Sprintf("timestamp %d is %s %d, the limit set by message.timestamp.%[2]s.max.ms", timestamp, side, bound)
	})
}

func (v *violations) add(i int32, reason func() string) {
	if v.All++; len(v.First) < maxRecordErrors {
		v.First = append(v.First, RecordError{i, reason()})
	}
}

func (v *violations) err() error {
	if v.All == 0 {
		return nil
	}
	kind := tiers.InvalidRecord
	if v.timestamp {
		kind = tiers.InvalidTimestamp
	}
	return tiers.E(kind, "check records", "", "%w", new(v.RecordErrors))
}

// CheckRecords decompresses the batch b, which has passed Check, and validates its records. There
// must be Count of them with offset deltas 0, 1, 2... (InvalidRecord). Rule violations return
// *RecordErrors, of kind InvalidTimestamp if a timestamp is among the causes and InvalidRecord
// otherwise. Invalid compressed data is CorruptMessage. Produced batches use Validate instead.
func (d *Decoder) CheckRecords(b []byte, rules Rules) error {
	h, err := Parse(b)
	if err != nil {
		return err
	}
	next, gap, invalid := h.BaseOffset, false, violations{}
	err = d.Records(b, func(r Record) bool {
		if gap = r.Offset != next; gap {
			return false
		}
		invalid.check(rules, int32(r.Offset-h.BaseOffset), r.Timestamp, r.Key != nil)
		next++
		return true
	})
	switch {
	case err != nil:
		return err
	case gap:
		return tiers.E(tiers.InvalidRecord, "check records", "", "record %d of the batch has a non-sequential offset delta", next-h.BaseOffset)
	}
	return invalid.err()
}
