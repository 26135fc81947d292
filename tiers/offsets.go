package tiers

import "fmt"

// Offset is the position of a record within one history of a partition.
type Offset int64

// NoOffset stands for an absent offset, on the wire and in files.
const NoOffset Offset = -1

// LeaderEpoch numbers the terms of leadership of a partition.
type LeaderEpoch int32

// NoEpoch stands for an absent leader epoch, on the wire and in files.
const NoEpoch LeaderEpoch = -1

// Watermarks holds the offsets that bound a partition's tiers. Starts are inclusive and ends are
// exclusive, so all are equal in an empty log.
//
// Invariants:
//
//	(B1) LogStart <= LocalLogStart <= LogEnd
//	(B2) LogStart <= LastStable <= HighWatermark <= LogEnd
//	(B8) LogStart < LocalLogStart only if LocalLogStart <= RemoteEnd: every offset is in a tier
//	(B9) RemoteEnd <= LastStable: only stable records are uploaded
type Watermarks struct {
	LogStart      Offset // first readable offset in any tier
	LocalLogStart Offset // first offset on local disk
	RemoteEnd     Offset // end of the contiguous uploaded range (R5); LogStart if it is empty
	LastStable    Offset // end of the range visible to read_committed consumers
	HighWatermark Offset // end of the range visible to other consumers
	LogEnd        Offset // offset of the next record
}

// Valid returns an error that describes the first violated invariant.
func (w Watermarks) Valid() error {
	switch {
	case w.LogStart < 0:
		return fmt.Errorf("log start offset %d is negative", w.LogStart)
	case w.LogStart > w.LocalLogStart:
		return fmt.Errorf("log start offset %d is above the local log start offset %d", w.LogStart, w.LocalLogStart)
	case w.LocalLogStart > w.LogEnd:
		return fmt.Errorf("local log start offset %d is above the log end offset %d", w.LocalLogStart, w.LogEnd)
	case w.LogStart > w.LastStable:
		return fmt.Errorf("log start offset %d is above the last stable offset %d", w.LogStart, w.LastStable)
	case w.LastStable > w.HighWatermark:
		return fmt.Errorf("last stable offset %d is above the high watermark %d", w.LastStable, w.HighWatermark)
	case w.HighWatermark > w.LogEnd:
		return fmt.Errorf("high watermark %d is above the log end offset %d", w.HighWatermark, w.LogEnd)
	case w.LogStart < w.LocalLogStart && w.RemoteEnd < w.LocalLogStart:
		return fmt.Errorf("offsets [%d,%d) are neither on local disk nor in the bucket", w.RemoteEnd, w.LocalLogStart)
	case w.RemoteEnd > w.LastStable:
		return fmt.Errorf("the uploaded records end at offset %d, above the last stable offset %d", w.RemoteEnd, w.LastStable)
	}
	return nil
}
