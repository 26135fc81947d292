package partition

import (
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The simulation deliberately loses the records, in a purge, and the control database, which a rebuild
// recreates from an old snapshot and the bucket while the disks remain.

// simGrace is how long the bucket keeps what a policy let expire.
const simGrace = 30 * time.Second

type losses struct {
	purges, rebuilds int
	expired          bool // something expired by a policy
	kept             int  // segments that were seen in the trash
	old              map[tiers.SegmentID]tiers.RemoteSegment
	trash            map[tiers.SegmentID]binned
}

// binned is a segment below the log start whose deletion no client requested.
type binned struct {
	row tiers.RemoteSegment
	at  time.Time // when it was seen there first
}

// purge begins a new history. A sleeping node continues with the old one.
func (s *sim) purge() {
	rows := s.first.rows
	after, err := s.first.id.Seal.AfterPurge(s.epoch + 1)
	if s.asleep[s.leads] || err != nil {
		return
	}
	s.first.id.Seal = after
	s.purges++
	s.first.id.Gen++
	rows.gen, rows.start, rows.next = s.first.id.Gen, 0, map[string]tiers.Offset{"slow": 0}
	s.trims, s.acked, s.writes, s.trash = 0, map[tiers.Offset]string{}, nil, nil
	s.note("history %d begins", rows.gen)
	s.again()
}

// again begins an epoch with the same leader.
func (s *sim) again() {
	s.epoch++
	s.first.rows.epoch = s.epoch
	for _, n := range s.replicas() {
		if !s.asleep[n] {
			s.assume(n)
		}
	}
}

func (s *sim) snapshot() { s.old = maps.Clone(s.first.rows.byID) }

// rebuild recreates the rows, as gateway/rebuild does for a node that keeps its disk. Log starts
// are in the bucket before they are acknowledged.
func (s *sim) rebuild() {
	rows := s.first.rows
	if s.asleep[s.leads] || s.first.id.Seal.Sealed() { // plan.Rebuild is for classic partitions
		return
	}
	s.rebuilds++
	facts := plan.RebuildFacts{Partition: s.first.id.ID, Gen: rows.gen, LogStart: rows.start}
	found := map[tiers.SegmentID]plan.Found{}
	for id, row := range s.old {
		if row.Gen == rows.gen {
			found[id] = plan.Found{Segment: row, Row: row.State}
		}
	}
	keys := s.first.bucket.Keys("")
	for _, key := range keys {
		k, err := remote.ParseKey(key)
		if err != nil || !k.Meta || k.Gen != rows.gen {
			continue
		}
		var meta *remote.SegmentMeta
		object, damage, err := remote.ReadSound(s.t.Context(), s.first.bucket, key, remote.MaxMetaSize, func(raw []byte) (err error) {
			meta, err = remote.DecodeMeta(raw)
			return err
		})
		if err != nil || damage != nil {
			s.t.Fatal(err, damage)
		}
		f := found[k.ID]
		f.Segment, f.Lineage, f.Complete = meta.Segment, meta.Lineage, slices.Contains(keys, remote.SegmentKey(meta.Segment))
		f.Segment.MetaSize = object.Size
		found[k.ID] = f
	}
	for _, id := range slices.SortedFunc(maps.Keys(found), func(a, b tiers.SegmentID) int { return slices.Compare(a[:], b[:]) }) {
		facts.Found = append(facts.Found, found[id])
	}
	maps.DeleteFunc(rows.byID, func(_ tiers.SegmentID, row tiers.RemoteSegment) bool { return row.Gen == rows.gen })
	for _, j := range plan.Rebuild(facts).Judged {
		row, f := j.Segment, found[j.Segment.ID]
		switch {
		case j.Verdict == plan.Keep || j.Verdict == plan.Stale && f.Complete:
			row.State = tiers.CopyFinished
		case f.Row == 0 && j.Verdict != plan.Stale:
			continue // orphaned until a sweep
		default:
			row.State = tiers.DeleteStarted
		}
		rows.byID[row.ID] = row
	}
	s.note("the control database is recreated: %v", rows.list())
	s.again()
}

// checkTrash checks that a segment expired by a policy stays in the bucket for the grace period,
// unless a client deleted its records or another copy exists (ER9).
func (s *sim) checkTrash() {
	rows := s.first.rows
	if s.trash == nil {
		s.trash = map[tiers.SegmentID]binned{}
	}
	for id, b := range s.trash {
		kept := slices.ContainsFunc(slices.Collect(maps.Values(rows.byID)), func(r tiers.RemoteSegment) bool {
			return r.Gen == b.row.Gen && r.State == tiers.CopyFinished && r.Base <= b.row.Base && r.End >= b.row.End
		})
		if !kept && b.row.End > s.trims && s.now.Sub(b.at) < simGrace {
			s.t.Fatalf("ER9: [%d,%d) expired %s ago and is in the bucket no more", b.row.Base, b.row.End, s.now.Sub(b.at))
		}
		if !kept {
			delete(s.trash, id)
		}
	}
	for id, row := range rows.byID {
		if _, known := s.trash[id]; !known && row.Gen == rows.gen && row.State == tiers.CopyFinished && row.End <= rows.start && row.End > s.trims {
			s.trash[id] = binned{row, s.now}
			s.kept++
		}
	}
}
