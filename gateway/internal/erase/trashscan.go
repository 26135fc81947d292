package erase

// Reading the trash. It has no leader that could rewrite it, so a segment with a selected record goes as a whole.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/selection"
)

// trashScan reads the trash of one topic.
type trashScan struct {
	bin      *trash.Bin
	view     *trash.View
	own      bool    // it is the part's topic
	bounds   []bound // nil: all records precede the request
	newJudge func(context.Context) *judge
	survived func(key []byte) bool // see anySurvivor
	judge    *judge
	decoder  *batch.Decoder

	// The current partition.
	search *searcher                  // may be nil
	keys   map[selection.KeyHash]bool // that have a match, if it is compacted; at maxErasedKeys, all count

	doomed   []trash.Object // in the order of deletion
	counts   client.EraseTrash
	findings []client.EraseFinding // in the segments that stay
}

// scanned is the content of one object.
type scanned struct {
	doomed          bool
	matched, others int64 // restorable records
	findings        []client.EraseFinding
}

// scanTrash reads the trash that a part covers, and changes nothing.
func (s *Service) scanTrash(ctx context.Context, p *part, keys Keys, dryRun bool) (all []*trashScan, _ error) {
	variants, err := s.loadVariants(ctx, p.Selector, p.Search)
	if err != nil {
		return nil, err
	}
	for _, c := range p.Trash {
		scan, err := s.newTrashScan(ctx, p, c, keys)
		for index := int32(0); err == nil && index < scan.view.Partitions; index++ {
			if p.Search != nil {
				scan.search = newSearcher(scan.judge, *p.Search, variants, dryRun)
			}
			err = scan.readPartition(ctx, index)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, scan)
	}
	return all, nil
}

func (s *Service) newTrashScan(ctx context.Context, p *part, c covered, keys Keys) (_ *trashScan, err error) {
	t := &trashScan{bin: s.o.Trash, own: c.ID == p.TopicID, decoder: batch.NewDecoder(0)}
	if t.view, err = t.bin.ViewOf(ctx, trash.Topic{ID: c.ID, Name: c.Name, Partitions: c.Partitions}); err != nil {
		return nil, err
	}
	if t.newJudge, err = s.judgesOf(c.Name, c.By, keys); err != nil {
		return nil, err
	}
	t.judge, t.survived = t.newJudge(ctx), func([]byte) bool { return false }
	if t.own {
		t.bounds = p.Bounds
	}
	if t.own && t.view.Live == nil { // otherwise the leaders apply these keys to the trash
		t.survived, err = s.anySurvivor(ctx, p.Selector, func(bytes int64) bool { return bytes <= walSurvivorBytes })
	}
	return t, cmp.Or(err, t.view.CheckErasable())
}

// readPartition reads a compacted partition twice, so that a restore brings back no other value of a matching
// key. Those segments are deleted first, because only the matches lead to them.
func (t *trashScan) readPartition(ctx context.Context, index int32) error {
	if t.bounds != nil && int(index) >= len(t.bounds) { // it was added after the request
		return nil
	}
	objects, err := t.bin.Objects(ctx, t.view, index)
	if !t.own {
		objects = slices.DeleteFunc(objects, func(o trash.Object) bool { return o.Shared })
	}
	t.keys = map[selection.KeyHash]bool{}
	results := make([]scanned, len(objects))
	for i := 0; err == nil && i < len(objects); i++ {
		results[i], err = t.read(ctx, objects[i], t.compare)
	}
	if err != nil {
		return err
	}
	var matching []trash.Object
	for i, r := range results {
		if r.doomed {
			matching = append(matching, objects[i])
		} else if len(t.keys) > 0 {
			again, err := t.read(ctx, objects[i], t.compareKey)
			if err != nil {
				return err
			}
			if again.doomed {
				r.doomed, t.doomed = true, append(t.doomed, objects[i])
			}
		}
		t.count(r)
	}
	t.doomed, t.keys, t.search = append(t.doomed, matching...), nil, nil
	return nil
}

func (t *trashScan) count(r scanned) {
	if r.doomed {
		t.counts.Records += r.matched
		t.counts.OtherRecords += r.others
		return
	}
	for _, f := range r.findings {
		t.findings = addFinding(t.findings, f)
	}
}

// compare dooms the segment of an undecodable record too, like any object that serves no log.
func (t *trashScan) compare(r *batch.Record) (selection.Verdict, error) {
	verdict, err := t.judge.judge(r)
	switch {
	case verdict == selection.Undecodable:
		return verdict, nil
	case err != nil:
		return verdict, err
	case r.Key == nil:
	case verdict == selection.Matches && t.judge.by.Compacted && len(t.keys) < maxErasedKeys:
		t.keys[selection.HashKey(r.Key)] = true
	case t.survived(r.Key):
		verdict = selection.Matches
	}
	if t.search != nil {
		err = t.search.observe(r, verdict == selection.Matches)
	}
	return verdict, err
}

func (t *trashScan) compareKey(r *batch.Record) (selection.Verdict, error) {
	if r.Key != nil && (len(t.keys) == maxErasedKeys || t.keys[selection.HashKey(r.Key)]) {
		return selection.Matches, nil
	}
	return selection.Differs, nil
}

// walJudge matches every key of a compacted topic, because the scan does not keep the matching ones.
func (t *trashScan) walJudge(ctx context.Context) selection.Judge {
	if t.judge.by.Compacted {
		return func(*batch.Record) (selection.Verdict, error) { return selection.Matches, nil }
	}
	return t.newJudge(ctx).judge
}

// read dooms an object that is damaged in two downloads, because it may hold any record.
func (t *trashScan) read(ctx context.Context, o trash.Object, judge selection.Judge) (out scanned, err error) {
	for range 2 {
		out = scanned{}
		err = t.bin.Scan(ctx, o, func(b batch.Batch) error { return t.readBatch(o, b, judge, &out) })
		if t.search != nil {
			out.findings, t.search.findings, t.search.opaqueKeys = t.search.result(), nil, 0
		}
		if !errors.Is(err, trash.ErrDamaged) {
			return out, err
		}
	}
	out.doomed = true
	return out, nil
}

func (t *trashScan) readBatch(o trash.Object, b batch.Batch, judge selection.Judge, out *scanned) (failure error) {
	if b.Control() {
		return nil
	}
	err := t.decoder.Records(b.Bytes, func(r batch.Record) bool {
		verdict := selection.Differs
		if t.bounds == nil || t.bounds[o.Partition.Index].Follows(o.Gen, b.LeaderEpoch, r.Offset) {
			verdict, failure = judge(&r)
		}
		out.doomed = out.doomed || verdict == selection.Matches || verdict == selection.Undecodable
		switch {
		case !o.Restorable(r.Offset):
		case verdict == selection.Matches:
			out.matched++
		default:
			out.others++
		}
		return failure == nil
	})
	if failure == nil && err != nil {
		return trash.ErrDamaged
	}
	return failure
}

// surveyTrash adds the keys that the trash has to seen.
func (s *submission) surveyTrash(ctx context.Context, p *part, seen bitmap) error {
	if len(p.Trash) == 0 {
		return nil
	}
	keys, err := s.load(ctx, p.Selector)
	if err != nil {
		return err
	}
	keys.seen = seen
	s.scans[p], err = s.scanTrash(ctx, p, keys, s.order.DryRun)
	return err
}

// addTrash adds the results of scanTrash. A repeated scan finds less, and the leaders have already searched the
// trash below their log starts, so the higher counts stand. deleted means that the part's topic has no log.
func (r *part) addTrash(scans []*trashScan, deleted bool) {
	st, sum := &r.Status, client.EraseTrash{}
	for _, scan := range scans {
		sum.Records += scan.counts.Records
		sum.OtherRecords += scan.counts.OtherRecords
		for _, f := range scan.findings {
			st.Findings = addFinding(st.Findings, excess(st.Findings, f))
		}
	}
	if r.Search != nil {
		r.describeFindings()
		st.Searched = st.Searched || deleted
	}
	if sum.Records+sum.OtherRecords <= st.Trash.Records+st.Trash.OtherRecords {
		return
	}
	lead := "the trash of " + st.Topic + ", or that from which it was restored, loses "
	st.Trash = sum
	st.Warnings = slices.DeleteFunc(st.Warnings, func(text string) bool { return strings.HasPrefix(text, lead) })
	st.Warnings = append(st.Warnings, fmt.Sprintf("%swhole segments with %s and %s, so a restore needs --accept-loss",
		lead, human.Count(sum.Records, "matching record"), human.Count(sum.OtherRecords, "other record")))
}
