package backup

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// keep returns the objects of have that a reading needs, and that its listing lacked (BACKUP-4).
//
// The source may have lost them, or deleted them after its metadata was listed. Either way they are part of
// the state that this metadata describes, with one exception. The commit log is listed before the journal, so
// it can need a WAL object that a finished erasure has just deleted. Such an object is therefore kept only if
// the previous attempt lacked it too.
//
// sameSnapshot means that have was copied under the reading's snapshot. Segments without a row are then known
// only to the backup, and no erasure has finished since.
func keep(r *rebuild.Reading, listed, have list, lackedWAL []string, sameSnapshot bool) (kept list) {
	add := func(key string, spare bool) {
		if e := have.find(key); e != nil && listed.find(key) == nil {
			if e.Spare != spare {
				e = new(*e)
				e.Spare = spare
			}
			kept = append(kept, e)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(r.Policies())) {
		add(key, false)
	}
	for _, key := range r.LackingWAL() {
		if slices.Contains(lackedWAL, key) {
			add(key, false)
		}
	}
	for _, p := range r.Report.Partitions {
		id := tiers.PartitionID{Topic: p.ID, Index: p.Index}
		prefix := remote.PartitionPrefix(id)
		replaced := sync.OnceValue(func() map[tiers.SegmentID]bool {
			whole, damaged := withRecords(listed.under(prefix), have)
			whole = slices.DeleteFunc(whole, func(f *rebuild.SegmentFacts) bool { return r.TakenOver(f.Segment.ID) })
			return replacedAmong(r.Evidence(p), whole, damaged)
		})
		for _, e := range have.under(prefix) {
			if listed.find(e.Key) != nil {
				continue
			}
			stem := strings.TrimSuffix(strings.TrimSuffix(e.Key, ".log"), ".meta")
			f := have.find(stem + ".meta").facts()
			if f == nil || f.Segment.Gen != r.History(p) || f.Segment.End <= p.LogStart {
				continue
			}
			switch s := f.Segment; {
			case named(p, s), listed.find(stem+".log") != nil && !replaced()[s.ID]:
				add(e.Key, false)
			case inGap(p, s), sameSnapshot && p.Seal == nil && s.Base >= p.LogEnd:
				add(e.Key, r.Rewritten(p.ID) && (e.Spare || !sameSnapshot))
			}
		}
	}
	return kept
}

// named reports whether the metadata lists s as a part of the log.
func named(p rebuild.PartitionReport, s tiers.RemoteSegment) bool {
	return slices.ContainsFunc(p.Problems, func(q rebuild.Problem) bool { return q.Segment == s.ID && q.Loss })
}

// replacedAmong returns the segments whose place a repair, a rewrite or an unclean election has given to complete
// ones. What remains of them is deleted only later. The judge takes each segment of damaged as missing.
func replacedAmong(e plan.Evidence, whole, damaged []*rebuild.SegmentFacts) map[tiers.SegmentID]bool {
	for i, f := range slices.Concat(whole, damaged) {
		e.Found = append(e.Found, plan.Found{
			Segment: f.Segment, Lineage: f.Lineage, Row: tiers.CopyFinished, Complete: i < len(whole), HasRecords: true,
		})
	}
	replaced := map[tiers.SegmentID]bool{}
	for r := range plan.Judge(e).Rulings() {
		if v := r.Verdict; v == plan.Deleting || v == plan.MissingDuplicate || v == plan.MissingDiscarded {
			replaced[r.Segment.ID] = true
		}
	}
	return replaced
}

// withRecords returns the segments whose records object is listed: those that also have their metadata object,
// and those whose metadata only the backup has.
func withRecords(listed, have list) (whole, damaged []*rebuild.SegmentFacts) {
	for _, e := range listed {
		stem, ok := strings.CutSuffix(e.Key, ".log")
		if !ok {
			continue
		}
		if f := listed.find(stem + ".meta").facts(); f != nil {
			whole = append(whole, f)
		} else if f := have.find(stem + ".meta").facts(); f != nil {
			damaged = append(damaged, f)
		}
	}
	return whole, damaged
}

func inGap(p rebuild.PartitionReport, s tiers.RemoteSegment) bool {
	return slices.ContainsFunc(p.Gaps, func(g rebuild.Gap) bool { return g.Start < s.End && s.Base < g.End })
}
