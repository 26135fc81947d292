package released

import "slices"

// hasRewritten reports whether the fixtures of a release have rewritten trash and a merged compacted segment.
func hasRewritten(release string) bool {
	return slices.Index(releases, release) >= slices.Index(releases, "0.6.0")
}

// checkRewritten checks the state that does not change by itself.
func (n node) checkRewritten() {
	n.t.Helper()
	n.checkOneSegment("keyed-merged", 20)
	n.checkOffsets("keyed-merged", 0, 20, []int64{6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19})
	for _, topic := range erasedTrashTopics {
		trash, err := n.api().Trash(n.t.Context(), topic)
		if err != nil || len(trash.Entries) != 1 || !trash.Entries[0].Erased {
			n.t.Errorf("the trash of %s is %+v, %v", topic, trash, err)
		}
	}
}

// finishRewritten restores the rewritten trash, and compacts the merged segment.
func (n node) finishRewritten() {
	n.t.Helper()
	for _, topic := range erasedTrashTopics {
		n.run("topic restore " + topic + " --as " + topic + copySuffix)
		n.upload(topic + copySuffix)
	}
	n.run("topic config keyed-merged --yes --set min.compaction.lag.ms=0")
	n.await("topic compact keyed-merged")
}

func (n node) checkFinishedRewritten() {
	n.t.Helper()
	for _, topic := range erasedTrashTopics {
		// The other records of the first segment survive only in its rewrite.
		n.checkOffsets(topic+copySuffix, 0, 10, []int64{0, 1, 2, 4, 5, 6, 7, 8, 9})
	}
	n.checkOffsets("keyed-merged", 0, 20, []int64{16, 17, 18, 19})
}
