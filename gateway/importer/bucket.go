package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/importbatch"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Bucket is a Source that reads the bucket of a Strandline cluster, or a backup of one. If an object
// vanishes, it reads the bucket again and continues to the new end, because compaction may have removed a
// record in favor of a later one.
type Bucket struct {
	Bucket remote.Bucket
	As     string    // the name of the only topic on the node; "" keeps the names
	Until  time.Time // if set, each partition ends before its first record at or after this time
	// AcceptErased allows a source that lacks one of the node's erasures.
	AcceptErased bool

	names   []string
	objects remote.Bucket
	first   map[string]*storedlog.Topic // by the name on the node, like the other maps

	mu     sync.Mutex
	newest map[string]*storedlog.Topic
	limits map[string][]bounds
}

func (s *Bucket) load(ctx context.Context) (*backup.State, map[string]*storedlog.Topic, error) {
	state, err := backup.Read(ctx, s.Bucket, s.names, nil)
	if err != nil {
		return nil, nil, err
	}
	topics, err := state.Topics()
	if err != nil {
		return nil, nil, err
	}
	maps.DeleteFunc(topics, func(_ string, t *storedlog.Topic) bool { return t.Deleted })
	for _, name := range s.names {
		if topics[name] == nil {
			return nil, nil, permanent("%s has no topic %s; only `strandline topic restore` reads the trash, "+
				"for which a backup must be promoted", s.Bucket, name)
		}
	}
	if s.As != "" {
		topics = map[string]*storedlog.Topic{s.As: topics[s.names[0]]}
	}
	return state, topics, nil
}

func (s *Bucket) describe(ctx context.Context, sel selection) (d description, _ error) {
	s.names = sel.names
	state, topics, err := s.load(ctx)
	if err != nil {
		return d, err
	}
	s.objects, s.first, s.newest, s.limits = state.Source, topics, topics, map[string][]bounds{}
	d.problems = abridged(state.Faults)
	if of := state.Source.Backup; of != nil {
		d.notes = append(d.notes, fmt.Sprintf("the source is a backup of %s as of %s", of.Of, of.At.Format(time.RFC3339)))
	}
	d.notes = append(d.notes, "records that had not been uploaded to the bucket are not included")
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		t := topics[name]
		if len(sel.names) == 0 && isInternal(name) {
			continue
		}
		if s.limits[name], err = s.boundsOf(ctx, t); err != nil {
			return d, err
		}
		notes, err := s.plan(ctx, state, name, sel)
		if err != nil {
			return d, err
		}
		d.notes = append(d.notes, notes...)
		d.topics = append(d.topics, sourceTopic{
			name: name, identity: identityOf(t), count: len(t.Logs), configs: initialSettings(t), err: unfinishedErasure(t),
		})
		for i, l := range t.Logs {
			if end := s.limits[name][i].end; end < l.Truth.Bound && s.Until.IsZero() {
				d.notes = append(d.notes, fmt.Sprintf(
					"%s/%d ends at offset %d instead of %d, because a transaction was open there", name, i, end, l.Truth.Bound))
			}
		}
		if t.Doubt != "" {
			d.problems = append(d.problems, fmt.Sprintf("the settings or records of %s are in doubt: %s", t.Name, t.Doubt))
		}
	}
	return d, nil
}

// plan gives the first reading of a topic the settings and offsets that its copy gets, and returns the notes on them.
func (s *Bucket) plan(ctx context.Context, state *backup.State, name string, sel selection) ([]string, error) {
	t := s.first[name]
	var copied, skipped []control.OffsetCommit
	for _, o := range t.Offsets {
		switch {
		case o.Group == settingsBookmarks || o.Group == groupBookmarks:
		case sel.skips(o.Group):
			skipped = append(skipped, o)
		default:
			copied = append(copied, o)
		}
	}
	t.Offsets = copied
	var ends []tiers.Offset
	for _, b := range s.limits[name] {
		ends = append(ends, b.end)
	}
	notes, err := state.PlanRestore(ctx, t, ends, sel.given)
	t.Offsets = append(t.Offsets, skipped...) // so that the run finds the groups that it was told to skip
	for i := range notes {
		notes[i] = name + ": " + notes[i]
	}
	return notes, err
}

// identityOf changes with each purge and erasure, so that no import resumes with records from before one. The node
// recognizes a restore by the first two words, and hides the topic from Kafka clients until it opens.
func identityOf(t *storedlog.Topic) string {
	history := slices.Sorted(maps.Keys(t.Erasures))
	for _, l := range t.Logs {
		history = append(history, strconv.Itoa(int(l.Gen)))
	}
	return fmt.Sprintf("bucket topic %s, history %08x", t.ID, remote.CRC32C(fmt.Append(nil, history)))
}

func unfinishedErasure(t *storedlog.Topic) error {
	for id, ended := range t.Erasures {
		if !ended {
			return permanent("erase request %s of topic %s had not ended in the source, so its records may still be there: "+
				"import once it has ended, and a backup has had its next round", id, t.Name)
		}
	}
	return nil
}

func (s *Bucket) boundsOf(ctx context.Context, t *storedlog.Topic) (out []bounds, err error) {
	for _, l := range t.Logs {
		b := bounds{start: l.Truth.Start, end: l.Truth.Bound, epoch: -1, compacted: true}
		for _, txn := range l.Aborted {
			if txn.Last >= l.Truth.Bound { // it is open, and a later reading may find it committed
				b.end = max(min(b.end, txn.First), b.start)
			}
		}
		if !s.Until.IsZero() {
			until, err := l.OffsetAt(ctx, s.Until.UnixMilli())
			if err != nil {
				return nil, err
			}
			b.end = min(b.end, until)
		}
		b.stable = b.end
		out = append(out, b)
	}
	return out, nil
}

func (s *Bucket) bounds(context.Context, []sourceTopic) (map[string][]bounds, map[string]error, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.limits), nil, nil
}

func (s *Bucket) read(ctx context.Context, tp tiers.TopicPartition, b bounds, from, to tiers.Offset, f visitor) error {
	s.mu.Lock()
	t := s.newest[tp.Topic]
	s.mu.Unlock()
	if err := s.checkUnchanged(t, tp, from, to); err != nil {
		return err
	}
	err := t.Logs[tp.Partition].Read(ctx, from, to, func(next batch.Batch, committed bool) (err error) {
		if committed && next.Next() > b.end {
			if next, err = importbatch.Cut(next, next.BaseOffset, b.end); err != nil {
				return err
			}
		}
		return f(next, committed)
	})
	switch {
	case errors.Is(err, remote.ErrNotFound): // a node has merged, compacted or uploaded the records since
		return cmp.Or(s.reload(ctx, tp.Topic, t), err)
	case errors.Is(err, remote.ErrChecksum), errors.Is(err, remote.ErrDenied):
		return permanentError{err}
	}
	return err
}

// checkUnchanged fails if t, a later reading of a topic, lacks offsets in [from, to) that the plan has promised.
func (s *Bucket) checkUnchanged(t *storedlog.Topic, tp tiers.TopicPartition, from, to tiers.Offset) error {
	first := s.first[tp.Topic]
	if t == nil || identityOf(t) != identityOf(first) {
		return permanent("topic %s was deleted, purged, extended or erased from in the source during the import: "+
			"delete the copy, and import it again", first.Name)
	}
	l := t.Logs[tp.Partition]
	isNew := func(g seal.Range) bool {
		return g.From < to && from < g.End && !slices.Contains(first.Logs[tp.Partition].Gaps, g)
	}
	if from < min(to, l.Truth.Start) {
		return errAgain // with the new bounds
	}
	if from < to && (to > l.Truth.Bound || slices.ContainsFunc(l.Gaps, isNew)) {
		return permanent("the source no longer has all offsets of %s from %d: run the command again", tp, from)
	}
	return nil
}

// reload reads the bucket again, unless that has happened since the topic stale was read.
func (s *Bucket) reload(ctx context.Context, name string, stale *storedlog.Topic) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest[name] != stale {
		return nil
	}
	_, topics, err := s.load(ctx)
	if err != nil {
		return err
	}
	for name, old := range s.newest {
		t := topics[name]
		if t == nil || identityOf(t) != identityOf(old) {
			continue // read reports it
		}
		limits, err := s.boundsOf(ctx, t)
		if err != nil {
			return err
		}
		s.limits[name] = limits
	}
	s.newest = topics
	return nil
}

func (s *Bucket) groups(_ context.Context, topics []sourceTopic, _ []string) (out []group, _ error) {
	commits := map[string]map[tiers.TopicPartition]commit{}
	for _, t := range topics {
		for _, o := range s.first[t.name].Offsets {
			if commits[o.Group] == nil {
				commits[o.Group] = map[tiers.TopicPartition]commit{}
			}
			commits[o.Group][tiers.TopicPartition{Topic: t.name, Partition: o.Partition.Index}] = commit{o.Offset, o.Metadata}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(commits)) {
		out = append(out, group{name: name, offsets: commits[name]})
	}
	return out, nil
}

func (*Bucket) recheck(context.Context, []hole) []hole { return nil }

func (*Bucket) applications(context.Context, []sourceTopic, []group) []string { return nil }

func (s *Bucket) locate(tp tiers.TopicPartition, _ tiers.Offset) string {
	return fmt.Sprintf("%s/%d in %s", s.first[tp.Topic].Name, tp.Partition, s.Bucket)
}
