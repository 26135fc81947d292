package recovery

// The command cannot see a cluster's disks, except for the one of its own machine.

import (
	"slices"
)

// addUnseenDisks adds what depends on the disks of a cluster.
func (s *Survey) addUnseenDisks(p *Plan) {
	if s.Shared {
		p.Unknown = append(p.Unknown, "the newest records of classic partitions whose disks are all lost")
	}
}

// addUnseenRecords adds what a cluster can lose beyond the newest state that the command has seen.
func (s *Survey) addUnseenRecords(p *Plan, extents []extent) {
	if !s.Shared {
		return
	}
	line := "any records that followed the bucket's state and are on no disk"
	if slices.ContainsFunc(extents, func(e extent) bool { return !e.classic }) {
		line += "; an object-first partition can assign their offsets again, and its transactions can be partial"
	}
	p.Unknown = append(p.Unknown, line)
}
