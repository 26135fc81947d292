package plugins

import (
	"fmt"

	"github.com/strandline-io/strandline/tiers"
)

// Retainer is a retention policy.
type Retainer interface {
	// Retain returns one decision for each segment, in order. After an error, no decision is applied.
	Retain(p *Pass) ([]Decision, error)
}

// Pass is the input of a retention policy: a snapshot of a partition and all its segments. Times
// are Unix milliseconds.
type Pass struct {
	Topic       string
	Partition   int32
	LeaderEpoch tiers.LeaderEpoch
	Flags       PassFlags
	Now         int64

	LogStart      tiers.Offset
	LocalLogStart tiers.Offset
	HighWatermark tiers.Offset
	LastStable    tiers.Offset
	RemoteEnd     tiers.Offset // exclusive end of the verified uploads
	Protected     tiers.Offset // nothing that ends above it is expired; Unprotected if nothing is protected

	TotalBytes     int64 // in any tier, each offset once
	LocalBytes     int64
	RetentionMs    int64 // the topic's retention.ms, -1 if there is no limit
	RetentionBytes int64 // the topic's retention.bytes, -1 if there is no limit

	// Storage is nil if it was not measured. Only modules with abi_minor 1 or later receive it.
	Storage *Storage `json:",omitempty"`

	Segments []Segment // contiguous and in offset order
}

// Storage describes space usage beyond the partition. A value is -1 if it is unknown.
type Storage struct {
	TopicBytes    int64 // of all partitions of the topic in all tiers, counting each offset once
	FreeDiskBytes int64 // on the file system of the data directory
}

// ForABI returns the pass as a module with the given abi_minor receives it.
func (p *Pass) ForABI(minor int) *Pass {
	if minor >= 1 || p.Storage == nil {
		return p
	}
	older := *p
	older.Storage = nil
	return &older
}

// Unprotected is the value of Pass.Protected if no offset is protected.
const Unprotected tiers.Offset = 1<<63 - 1

// PassFlags describe a pass. A policy must ignore unknown flags.
type PassFlags uint32

// The flags of a pass.
const (
	PassExplain   PassFlags = 1 << iota // the caller wants reasons
	PassDryRun                          // the decisions will not be applied
	PassCompacted                       // the topic is compacted
	PassPressure                        // the disk is filling up
)

// Segment describes a segment in any tier.
type Segment struct {
	Base           tiers.Offset
	End            tiers.Offset // exclusive: the base of the next one
	Size           int64
	MaxTimestamp   int64 // the newest record timestamp, -1 if there is none
	FirstTimestamp int64 // of its first record, -1 if it has none; see Needs.FirstTimestamp
	FirstEpoch     tiers.LeaderEpoch
	LastEpoch      tiers.LeaderEpoch
	Flags          SegmentFlags
	Tier           Tier
	Records        uint32 // record count, capped at 1<<32-1
}

// Has reports whether all of flags are set.
func (s Segment) Has(flags SegmentFlags) bool { return s.Flags&flags == flags }

// SegmentFlags describe the location and state of a segment.
type SegmentFlags uint32

// The flags of a segment.
const (
	OnDisk          SegmentFlags = 1 << iota // on local disk
	InBucket                                 // in the bucket, read back and verified
	Active                                   // still appended to
	Sealed                                   // closed; unrelated to the seal of an object-first topic
	CompactedBefore                          // has been compacted
	Held                                     // on hold, so it cannot expire
	Uploading                                // being copied
)

// Tier is a storage tier.
type Tier uint8

// The tiers of version 1. Other numbers are reserved.
const (
	Local  Tier = 0
	Remote Tier = 1
)

// Action is what a policy proposes for a segment.
type Action uint8

// The actions of version 1. Move is reserved and is rejected.
const (
	Keep      Action = iota // leave it as it is
	Offload                 // no effect, because closed segments are always uploaded
	DropLocal               // evict the local copy of an uploaded segment
	Expire                  // delete it from every tier
	PinLocal                // keep it on local disk
	Move                    // reserved
	Compact                 // compact it regardless of the dirty ratio, if the topic is compacted
)

// String returns the name of the action.
func (a Action) String() string {
	switch a {
	case Keep:
		return "keep"
	case Offload:
		return "offload"
	case DropLocal:
		return "drop-local"
	case Expire:
		return "expire"
	case PinLocal:
		return "pin-local"
	case Move:
		return "move-tier"
	case Compact:
		return "compact"
	}
	return "unknown"
}

// Decision is what a policy proposes for one segment, and why.
type Decision struct {
	Action Action
	Tier   Tier
	Reason uint16 // index into the manifest's reasons
	Arg    uint32 // for the policy's own use: it is shown with the reason
}

// Valid checks that the segments of p are contiguous and in offset order, which policies rely on.
func (p *Pass) Valid() error {
	for i := range p.Segments {
		switch s := &p.Segments[i]; {
		case s.Base < 0 || s.End < s.Base:
			return fmt.Errorf("segment [%d,%d) has a negative offset or ends before it starts", s.Base, s.End)
		case i > 0 && s.Base != p.Segments[i-1].End:
			return fmt.Errorf("segment [%d,%d) does not start at offset %d, where the previous segment ends", s.Base, s.End, p.Segments[i-1].End)
		}
	}
	return nil
}
