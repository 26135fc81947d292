package partition

import (
	"slices"

	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// authority is the lineage and the bounds that define the partition's log across all tiers.
// They determine which remote records may be read, uploaded or deleted.
type authority struct {
	lineage   tiers.Lineage
	start     tiers.Offset // records below it may be deleted from every tier
	committed tiers.Offset // the end of the records that consumers may read
	end       tiers.Offset // the end of the log, including uncommitted records
	sealed    bool         // only start, never an old epoch, makes a segment deletable (SEAL-N1)
}

// authority is the only source of the authoritative lineage and bounds. View.authority,
// View.Lineage and View.LogStart are copied from it. Use the lineage and log start of s.local
// only to maintain the local log itself. The committed bound is as of the last call to marks.
func (s *state) authority() authority {
	if s.sealed() {
		end := max(s.wal.status.End, s.wal.start)
		return authority{lineage: s.wal.lineage, start: s.wal.start, committed: end, end: end, sealed: true}
	}
	return authority{lineage: s.local.Lineage(), start: s.local.LogStart(), committed: s.committed, end: s.local.LogEnd()}
}

// readable selects the committed records.
func (a authority) readable() remoteindex.Truth { return a.between(a.start, a.committed) }

// whole selects all records of the log.
func (a authority) whole() remoteindex.Truth { return a.between(a.start, a.end) }

// between selects the records of the lineage in [from, end).
func (a authority) between(from, end tiers.Offset) remoteindex.Truth {
	return remoteindex.Truth{Lineage: a.lineage, Start: from, Bound: end}
}

func (a authority) equal(b authority) bool {
	return a.start == b.start && a.committed == b.committed && a.end == b.end && slices.Equal(a.lineage, b.lineage)
}
