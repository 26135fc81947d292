package plan

import "github.com/strandline-io/strandline/tiers"

// Gone reports whether a segment can be deleted regardless of age, because it is below the
// published floor or its epochs precede the lineage (R10). Other deletions by TotalRetention must
// wait until its Floor is published.
func (f TotalFacts) Gone(r tiers.RemoteSegment) bool {
	return r.State == tiers.CopyFinished && f.before(r) && obsolete(r, f)
}
