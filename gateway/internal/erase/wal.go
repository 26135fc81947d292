package erase

// The copies in the write-ahead log, which all topics share.

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/selection"
)

// walScan lets the parts of a request share one read of the write-ahead log. A part can join only after
// its rewrite, which finds the keys whose survivor matches. The last part to join reads for all. The others
// do not wait for a part that is blocked, which then needs a read of its own.
type walScan struct {
	mu       sync.Mutex
	expected map[tiers.TopicID]bool
	joined   selection.Judges
	reading  bool
	found    map[tiers.TopicID][]string
	admitted map[tiers.TopicID]int64 // bytes of the keys whose survivor matches
}

// walSurvivorBytes limits the keys that a scan holds for all partitions of a request. In a topic whose keys
// do not fit, all keys match, which only releases its objects early.
const walSurvivorBytes = 4 << 20

// admit reports whether the scan has room for the keys of a topic.
func (w *walScan) admit(topic tiers.TopicID, bytes int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	total := bytes - w.admitted[topic]
	for _, n := range w.admitted {
		total += n
	}
	if total > walSurvivorBytes {
		return false
	}
	w.admitted[topic] = bytes
	return true
}

// newWALScan expects the object-first topics among parts.
func (s *Service) newWALScan(parts []*part) *walScan {
	w := &walScan{
		expected: map[tiers.TopicID]bool{}, joined: selection.Judges{},
		found: map[tiers.TopicID][]string{}, admitted: map[tiers.TopicID]int64{},
	}
	for _, p := range parts {
		if t, ok := s.o.Broker.Catalog().TopicByID(p.TopicID); ok && t.UsesSeal() {
			w.expected[p.TopicID] = true
		}
	}
	return w
}

// leave stops the others from waiting for a topic, and from reading for it.
func (w *walScan) leave(topic tiers.TopicID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.expected, topic)
	delete(w.joined, topic)
}

// objects joins the scan, and returns the objects that may hold a selected record of a topic.
func (w *walScan) objects(
	topic tiers.TopicID, newJudge func(context.Context) selection.Judge,
	read func(selection.Judges) (map[tiers.TopicID][]string, error),
) ([]string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if objects, ok := w.found[topic]; ok {
		return objects, nil
	}
	delete(w.expected, topic)
	w.joined[topic] = newJudge
	if len(w.expected) > 0 || w.reading {
		return nil, waiting("the write-ahead log is searched once all topics of the request are rewritten")
	}
	judges := maps.Clone(w.joined)
	w.reading = true
	w.mu.Unlock()
	found, err := read(judges)
	w.mu.Lock()
	w.reading = false
	if err != nil {
		return nil, err
	}
	for id := range judges {
		w.found[id] = found[id]
		delete(w.joined, id)
	}
	return found[topic], nil
}

// walJudges is judges for records whose partition is unknown. They also match the keys whose survivor
// matched in any partition.
//
// The search cannot count trimmed records that only the write-ahead log holds, because their topic is
// unknown too. In a trimmed topic, a finding therefore matches. That releases an object early, and removes
// no record from a log.
func (j *job) walJudges(
	ctx context.Context, t control.Topic, keys Keys,
) (func(context.Context) selection.Judge, error) {
	sel, plan := j.part.Selector, j.part.Search
	if !slices.ContainsFunc(t.Partitions, func(p control.Partition) bool { return p.LogStart > 0 }) {
		plan = nil
	}
	variants, err := j.loadVariants(ctx, sel, plan)
	if err != nil {
		return nil, err
	}
	survived, err := j.anySurvivor(ctx, sel, func(bytes int64) bool { return j.walScan.admit(t.ID, bytes) })
	if err != nil {
		return nil, err
	}
	newJudge, err := j.judges(t.ID, sel.compared(), keys)
	return func(ctx context.Context) selection.Judge {
		named := newJudge(ctx)
		named.lookups.known = j.knownIDsOf(sel)
		judge := withFindings(named, plan, variants)
		return func(r *batch.Record) (selection.Verdict, error) {
			if r.Key != nil && survived(r.Key) {
				return selection.Matches, nil
			}
			return judge(r)
		}
	}, err
}

// withFindings returns a judge that also matches from the first open finding on, unless plan is nil.
func withFindings(j *judge, plan *searchPlan, variants *dataset.Set) selection.Judge {
	if plan == nil {
		return j.judge
	}
	search := newSearcher(j, *plan, variants, false)
	return func(r *batch.Record) (selection.Verdict, error) {
		verdict, err := j.judge(r)
		if err == nil && verdict != selection.Matches {
			err = search.observe(r, false)
		}
		if slices.ContainsFunc(search.findings, client.EraseFinding.Open) {
			return selection.Matches, nil
		}
		return verdict, err
	}
}

// findWALObjects returns the objects of the write-ahead log that may hold a selected record.
func (j *job) findWALObjects(ctx context.Context, t control.Topic, keys Keys, online []tiers.NodeID) ([]string, error) {
	newJudge, err := j.walJudges(ctx, t, keys)
	if err != nil {
		return nil, err
	}
	return j.walScan.objects(t.ID, newJudge, func(judges selection.Judges) (map[tiers.TopicID][]string, error) {
		return j.readWAL(ctx, judges, online)
	})
}

func (j *job) readWAL(
	ctx context.Context, judges selection.Judges, online []tiers.NodeID,
) (map[tiers.TopicID][]string, error) {
	// A node with a slow bucket may still hold a producer's retry of an erased record.
	if _, errs := j.calls.buffered.Scatter(ctx, nodeCalls(online, nil), nodeCall.node); cmp.Or(errs...) != nil {
		return nil, cmp.Or(errs...)
	}
	return j.o.Broker.WAL().FindRecordsByTopic(ctx, judges)
}

func (j *job) addWALObjects(objects []string) {
	j.walObjects = slices.Concat(j.walObjects, objects)
	slices.Sort(j.walObjects)
	j.walObjects = slices.Compact(j.walObjects)
}

// dropWALObjects releases the objects that findWALObjects returns, and those of deleted topics.
func (j *job) dropWALObjects(ctx context.Context, t control.Topic, keys Keys, online []tiers.NodeID) error {
	if !t.UsesSeal() {
		j.walScan.leave(t.ID)
		if len(j.walObjects) == 0 {
			return nil
		}
	}
	defer j.log.doing("searching the write-ahead log")()
	if t.UsesSeal() && !j.walSearched {
		objects, err := j.findWALObjects(ctx, t, keys, online)
		if err != nil {
			return err
		}
		j.addWALObjects(objects)
		j.walSearched = true
	}
	left, holders, err := j.o.Broker.WAL().Release(ctx, j.walObjects, func(objects []string) (bool, error) {
		if len(online) < len(j.o.Broker.Nodes()) {
			return true, nil
		}
		writing, errs := j.calls.writing.Scatter(ctx, nodeCalls(online, objects), nodeCall.node)
		return slices.Contains(writing, true), cmp.Or(errs...)
	})
	if err != nil {
		return err
	}
	if j.walObjects = left; len(left) == 0 {
		return nil
	}
	var targets []target
	for id, end := range holders {
		t, ok := j.o.Broker.Catalog().WithDeleted().TopicByID(id.Topic)
		switch {
		case t.Deleted():
			j.log.note(waiting("deleted topic %s shares objects of the write-ahead log with erased records, and is still "+
				"being uploaded: see `strandline trash list`", t.Deletion().Name))
		case !ok || int(id.Index) >= len(t.Partitions): // the records of a deleted topic are released anyway
		case j.setting(t, "remote.log.copy.disable") == "true":
			j.log.note(tiers.Unlabeled(tiers.InvalidConfig, fmt.Errorf("topic %s shares objects of the write-ahead log with "+
				"erased records, and its uploads are paused: set remote.log.copy.disable=false", t.Name)))
		default:
			targets = append(targets, target{Partition: id, Node: t.Partitions[id.Index].Leader, End: end})
		}
	}
	j.upload(ctx, targets)
	return waiting("%s of the write-ahead log %s being deleted",
		human.Count(len(left), "object"), human.Plural(len(left), "is", "are"))
}
