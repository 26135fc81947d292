package cleaner

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/strandline-io/strandline/tiers"
)

// Checkpoint is the cleaner's progress in one partition (docs/internals/format/checkpoints.md). Losing it
// only causes repeated work.
type Checkpoint struct {
	FirstDirty tiers.Offset
	Due        int64  // when a pass is needed even without new records, or Never
	Rules      uint64 // a hash of the settings under which the log was cleaned
}

const (
	checkpointPrefix = "SLCC\x01\x00\x00\x18" // magic, version 1.0, body length
	checkpointSize   = len(checkpointPrefix) + 3*8 + 4
)

// Encode returns the stored form of c.
func (c Checkpoint) Encode() []byte {
	b := []byte(checkpointPrefix)
	for _, n := range []uint64{uint64(c.FirstDirty), uint64(c.Due), c.Rules} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

// DecodeCheckpoint reports false if b is not a valid checkpoint.
func DecodeCheckpoint(b []byte) (Checkpoint, bool) {
	if len(b) != checkpointSize {
		return Checkpoint{}, false
	}
	field := func(i int) uint64 { return binary.BigEndian.Uint64(b[len(checkpointPrefix)+8*i:]) }
	c := Checkpoint{tiers.Offset(field(0)), int64(field(1)), field(2)}
	return c, bytes.Equal(b, c.Encode())
}

// NeedsPass reports whether the cleanable segments are worth a pass: a delete horizon has passed,
// the dirty ratio exceeds minRatio, or a dirty segment has no timestamp after overdue.
func (c Checkpoint) NeedsPass(segs []Segment, now, overdue int64, minRatio float64) bool {
	var dirty, total float64
	for _, seg := range segs {
		total += float64(seg.Size)
		if seg.End > c.FirstDirty {
			if seg.MaxTimestamp <= overdue {
				return true
			}
			dirty += float64(seg.Size)
		}
	}
	return total > 0 && (c.Due <= now || dirty > minRatio*total)
}
