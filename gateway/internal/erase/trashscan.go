package erase

// Reading the trash, to select the records that trash.Bin.Erase removes.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/scanner"
	"github.com/strandline-io/strandline/tiers/selection"
)

// trashScan reads the trash of one topic.
type trashScan struct {
	bin      *trash.Bin
	view     *trash.View
	own      bool    // it is the part's topic
	bounds   []bound // nil: all records precede the request
	newJudge func(context.Context) *judge
	judge    *judge
	decoder  *batch.Decoder

	wholeSegments bool // see trashHandling

	// The current partition.
	survivors selection.KeySet           // that its leader has stored; may be nil
	search    *searcher                  // may be nil
	keys      map[selection.KeyHash]bool // that have a match, if it is compacted; at maxErasedKeys, all count

	doomed   []trash.Erasure // in the order of deletion
	counts   client.EraseTrash
	findings []client.EraseFinding // in the records that stay
}

// scanned is the content of one object.
type scanned struct {
	trash.Erasure
	position int64 // of the next record
	hasMatch bool
	findings []client.EraseFinding

	// The restorable records that match, that go for another reason, and that stay.
	matched, others, kept int64
}

// scanOptions are those of a dry run. A request has none.
type scanOptions struct {
	exhaustive    bool // the search samples nothing
	wholeSegments bool // see trashHandling
}

// scanTrash reads the trash that a part covers, and changes nothing.
func (s *Service) scanTrash(ctx context.Context, p *part, keys Keys, o scanOptions) (all []*trashScan, _ error) {
	variants, err := s.loadVariants(ctx, p.Selector, p.Search)
	if err != nil {
		return nil, err
	}
	for _, c := range p.Trash {
		scan, err := s.newTrashScan(ctx, p, c, keys)
		for index := int32(0); err == nil && index < scan.view.Partitions; index++ {
			scan.wholeSegments = o.wholeSegments
			if p.Search != nil {
				scan.search = newSearcher(scan.judge, *p.Search, variants, o.exhaustive)
			}
			err = scan.readPartition(ctx, index, s.records(p.Selector, index, scan.newJudge).Survivors)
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
	t.judge = t.newJudge(ctx)
	if t.own {
		t.bounds = p.Bounds
	}
	return t, t.view.CheckErasable()
}

// readPartition reads a compacted partition twice, so that a restore brings back no other value of a matching
// key. The segments with only such values come first, because only the matches lead to them.
func (t *trashScan) readPartition(ctx context.Context, index int32, survivors selection.SurvivorStore) error {
	if t.bounds != nil && int(index) >= len(t.bounds) { // it was added after the request
		return nil
	}
	objects, err := t.bin.Objects(ctx, t.view, index)
	if !t.own {
		objects = slices.DeleteFunc(objects, func(o trash.Object) bool { return o.Shared })
	}
	defer func() { t.keys, t.search, t.survivors = nil, nil, nil }()
	if err == nil && t.own && survivors != nil && len(objects) > 0 {
		t.survivors, err = survivors.Load(ctx)
	}
	if t.survivors != nil {
		defer t.survivors.Close()
	}
	t.keys = map[selection.KeyHash]bool{}
	results := make([]scanned, len(objects))
	for pass := 0; pass == 0 || pass == 1 && len(t.keys) > 0; pass++ {
		for i := 0; err == nil && i < len(objects); i++ {
			results[i], err = t.read(ctx, objects[i])
		}
	}
	if err != nil {
		return err
	}
	var matching []trash.Erasure
	for _, r := range results {
		r.Whole = r.Whole || len(t.keys) == maxErasedKeys // the gap shows that other keys were lost
		r.Whole = r.Whole || t.wholeSegments && !r.Drop.Empty()
		t.count(r)
		if r.hasMatch {
			matching = append(matching, r.Erasure)
		} else if r.Whole || !r.Drop.Empty() {
			t.doomed = append(t.doomed, r.Erasure)
		}
	}
	t.doomed = append(t.doomed, matching...)
	return nil
}

func (t *trashScan) count(r scanned) {
	t.counts.Records += r.matched
	t.counts.OtherRecords += r.others
	if r.Whole {
		t.counts.OtherRecords += r.kept
		return
	}
	for _, f := range r.findings {
		t.findings = addFinding(t.findings, f)
	}
}

// compare also drops an undecodable record, because a leader deletes any object with one that serves no log.
func (t *trashScan) compare(r *batch.Record) (drop, matches bool, _ error) {
	verdict, err := t.judge.judge(r)
	matches = verdict == selection.Matches
	drop = matches
	switch {
	case verdict == selection.Undecodable:
		return true, false, nil
	case err != nil, r.Key == nil:
	case matches:
		if t.judge.by.Compacted && len(t.keys) < maxErasedKeys {
			t.keys[selection.HashKey(r.Key)] = true
		}
	case len(t.keys) > 0 && t.keys[selection.HashKey(r.Key)]:
		drop = true
	case t.survivors != nil:
		drop, err = t.survivors.Has(r.Key)
	}
	if err == nil && t.search != nil {
		err = t.search.observe(r, drop)
	}
	return drop, matches, err
}

// walJudge matches every key of a compacted topic, because the scan does not keep the matching ones.
func (t *trashScan) walJudge(ctx context.Context) selection.Judge {
	if t.judge.by.Compacted {
		return func(*batch.Record) (selection.Verdict, error) { return selection.Matches, nil }
	}
	return t.newJudge(ctx).judge
}

// read dooms an object that is damaged, because it may hold any record.
func (t *trashScan) read(ctx context.Context, o trash.Object) (scanned, error) {
	out := scanned{Object: o}
	err := t.bin.Scan(ctx, o, func(b batch.Batch) error { return t.readBatch(o, b, &out) })
	if t.search != nil {
		out.findings, t.search.findings, t.search.opaqueKeys = t.search.result(), nil, 0
	}
	if errors.Is(err, scanner.ErrDamaged) {
		out.Whole = true
		return out, nil
	}
	return out, err
}

func (t *trashScan) readBatch(o trash.Object, b batch.Batch, out *scanned) (failure error) {
	if b.Control() {
		return nil
	}
	err := t.decoder.Records(b.Bytes, func(r batch.Record) bool {
		var drop, matches bool
		if t.bounds == nil || t.bounds[o.Partition.Index].Follows(o.Gen, b.LeaderEpoch, r.Offset) {
			drop, matches, failure = t.compare(&r)
		}
		if drop {
			out.Drop.Add(out.position)
		}
		out.position++
		out.hasMatch = out.hasMatch || matches
		switch {
		case !o.Restorable(r.Offset):
		case matches:
			out.matched++
		case drop:
			out.others++
		default:
			out.kept++
		}
		return failure == nil
	})
	if failure == nil && err != nil {
		return scanner.ErrDamaged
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
	s.scans[p], err = s.scanTrash(ctx, p, keys, scanOptions{s.order.DryRun, s.controller.wholeSegments})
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
	text := lead + human.Count(sum.Records, "matching record")
	if sum.OtherRecords > 0 {
		why := "undecodable, in a damaged segment, or possibly of a matching key"
		if slices.ContainsFunc(scans, func(t *trashScan) bool { return t.wholeSegments }) {
			why = "in the same segments"
		}
		text += fmt.Sprintf(" and %s (%s)", human.Count(sum.OtherRecords, "other record"), why)
	}
	st.Warnings = append(st.Warnings, text)
}
