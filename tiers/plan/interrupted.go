package plan

// An upload can store its records and lose its node before the row is finished. The next leader usually deletes it and
// uploads its own segment. If it lacks those records, the upload may be their last copy, and it is finished instead
// (R21). It then counts like any other, so the result is the same as if its uploader had lived a moment longer.

import (
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/tiers"
)

// InterruptedTails returns the unfinished uploads after which a classic log would continue, if they had finished.
func InterruptedTails(x *remoteindex.Index, logStart tiers.Offset, local LocalLog) (rows []tiers.RemoteSegment) {
	for row := range x.All() {
		if !IsInterrupted(row) || (Uploads{LogStart: logStart}).standing(local, row) == Current {
			continue
		}
		if x.Coverage(remoteindex.Truth{Lineage: row.Epochs, Start: max(row.Base, logStart), Bound: row.End}) < row.End {
			rows = append(rows, row)
		}
	}
	return rows
}

// InterruptedIn returns the unfinished uploads with records of a log that no finished segment has, and that lie in one
// of the ranges which its disk lacks.
func InterruptedIn(x *remoteindex.Index, log remoteindex.Truth, lacking []Range) (rows []tiers.RemoteSegment) {
	for row := range x.All() {
		if !IsInterrupted(row) {
			continue
		}
		from, end := remoteindex.SafeRange(row, log)
		for _, r := range lacking {
			part := remoteindex.Truth{Lineage: log.Lineage, Start: max(from, r.From), Bound: min(end, r.End)}
			if x.Coverage(part) < part.Bound {
				rows = append(rows, row)
				break
			}
		}
	}
	return rows
}

// IsInterrupted reports whether a new leader has found the row of an unfinished upload. A rewrite does not count,
// because its sources stay until it has finished.
func IsInterrupted(row tiers.RemoteSegment) bool {
	return row.State == tiers.CopyStarted && row.Generation == 0
}
