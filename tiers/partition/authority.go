package partition

import "github.com/strandline-io/strandline/tiers/internal/view"

// authority is the only source of the authoritative lineage and bounds. Views are copied
// from it. Use the lineage and log start of s.local
// only to maintain the local log itself. The committed bound is as of the last call to marks.
func (s *state) authority() view.Authority {
	if s.sealed() {
		end := max(s.wal.status.End, s.wal.start)
		return view.Authority{Lineage: s.wal.lineage, Start: s.wal.start, Committed: end, End: end, Sealed: true}
	}
	return view.Authority{Lineage: s.local.Lineage(), Start: s.local.LogStart(), Committed: s.committed, End: s.local.LogEnd()}
}
