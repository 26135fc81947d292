package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

const (
	changePrefix   = "cluster/change/"
	snapshotPrefix = "cluster/snapshot/"
	// keptSnapshots is how many snapshots are kept, so that one corrupt snapshot is not fatal.
	keptSnapshots = 3
	// maxRaised is the maximum number of log start offsets in one object. A retention pass over
	// thousands of partitions thus costs only a few requests.
	maxRaised = 1000
	// maxBacklog is the number of change objects above which one snapshot is written instead.
	// One request can create hundreds of topics, and the failure of a node changes every topic.
	maxBacklog = 64
)

// Journal replicates the control database to the bucket. Each topic or configuration change is
// written as one object before it is acknowledged; consecutive log start updates share an object.
// Snapshots hold the full state.
//
// Every claim generation begins with a snapshot, so readers can discard late writes from a fenced
// node: a change applies only if it has the generation of the preceding snapshot and does not
// pass the revision at which a later generation began.
type Journal struct {
	// Format must grant a format level before the journal writes an object of that level.
	Format *format.Gate

	bucket     remote.Bucket
	store      Store
	generation int64
	shared     bool // other processes write this generation too
	log        hclog.Logger
	sizes      snapshotSizes

	turn      pause.Turn   // held while writing changes
	published atomic.Int64 // Rev up to which the bucket has every change
	guarded   atomic.Bool  // this start has written the downgrade guard
	snapshots pause.Turn   // one snapshot at a time
	seq       int64        // number of this process's next snapshot
}

// NewJournal returns a journal of s in b. Call Snapshot before serving: it makes
// the leader epochs that OpenSession raised durable in the bucket, so that a
// rebuild can never hand one of them out again.
func NewJournal(b remote.Bucket, s Store, c *Claim, log hclog.Logger) *Journal {
	j := newJournal(b, s, c.Generation(), log)
	stored, _ := s.(format.Mark)
	j.Format = format.NewGate(bucketMark{j, c}, stored)
	return j
}

// Published returns the revision up to which the bucket has every change.
func (j *Journal) Published() Rev { return Rev(j.published.Load()) }

func newJournal(b remote.Bucket, s Store, generation int64, log hclog.Logger) *Journal {
	j := &Journal{bucket: b, store: s, generation: generation, log: log}
	j.sizes = defaultSizes()
	return j
}

// Publish returns once every change up to rev is in the bucket. Calls that wait
// for the same changes share the writes.
func (j *Journal) Publish(ctx context.Context, rev Rev) error {
	if j.published.Load() >= int64(rev) {
		return nil
	}
	if err := j.turn.Take(ctx); err != nil {
		return tiers.E(tiers.TimedOut, "publish change", j.bucket.String(), "%w", err)
	}
	defer j.turn.Release()
	if j.published.Load() >= int64(rev) {
		return nil
	}
	changes, err := j.store.Changes(ctx, Rev(j.published.Load()))
	if err != nil {
		return err
	}
	pending := objects(changes)
	if len(pending) > maxBacklog {
		if err := j.Snapshot(ctx); !errors.Is(err, ErrUnreadable) {
			return err
		}
	}
	for _, o := range pending {
		if err := j.putChanges(ctx, o); err != nil {
			return claimError("publish change", j.bucket, err)
		}
		j.raisePublished(o[len(o)-1].Rev) // a concurrent snapshot may have published more
	}
	if j.published.Load() < int64(rev) {
		return tiers.E(tiers.InvalidRequest, "publish change", j.bucket.String(), "metadata revision %d cannot be written to the bucket, because the control database has no such revision", rev)
	}
	return nil
}

// objects groups consecutive changes into objects. An object holds either a run of log start
// updates or one other change.
func objects(changes []Change) [][]Change {
	var out [][]Change
	for i, c := range changes {
		n := len(out) - 1
		if i > 0 && c.Raised != nil && changes[i-1].Raised != nil && len(out[n]) < maxRaised {
			out[n] = append(out[n], c)
			continue
		}
		out = append(out, changes[i:i+1:i+1])
	}
	return out
}

// putChanges writes one object, under the revision of the last change in it.
func (j *Journal) putChanges(ctx context.Context, cs []Change) error {
	if err := j.guardTopics(ctx, cs[0].Topic); err != nil {
		return err
	}
	raw, err := encodeChanges(cs)
	if err != nil {
		return err
	}
	_, err = j.bucket.Put(ctx, changeKey(cs[len(cs)-1].Rev, j.generation), remote.BytesBody(raw), remote.PutOptions{})
	return err
}

func encodeChanges(cs []Change) ([]byte, error) {
	last := cs[len(cs)-1]
	d := changeDoc{Rev: last.Rev, Deleted: last.Deleted}
	if last.Raised == nil {
		d.Topic = new(topicDocOf(last.Topic))
	} else {
		for _, c := range cs {
			r := c.Raised
			d.Raised = append(d.Raised, raisedDoc{r.Partition.Topic, r.Partition.Index, r.Gen, r.LogStart})
		}
	}
	body, err := json.Marshal(d)
	if err != nil {
		return nil, fmt.Errorf("encode metadata change %d: %w", last.Rev, err)
	}
	return kindChange.seal(body, false)
}

// decodeChanges returns the changes that an object carries, at least one, in order
// and without gaps.
func decodeChanges(raw []byte) ([]Change, error) {
	body, err := kindChange.open(raw)
	if err != nil {
		return nil, err
	}
	var d changeDoc
	if err := json.Unmarshal(body, &d); err != nil {
		return nil, fmt.Errorf("decode metadata change: %w", err)
	}
	if d.Topic != nil {
		c := Change{Rev: d.Rev, Deleted: d.Deleted, Topic: d.Topic.topic()}
		switch {
		case c.Rev < 1:
			return nil, fmt.Errorf("invalid metadata journal entry: revision %d must be at least 1", c.Rev)
		case c.Topic.ID.IsZero():
			return nil, fmt.Errorf("invalid metadata journal entry: the topic in change %d has no id", c.Rev)
		case len(d.Raised) > 0:
			return nil, fmt.Errorf("invalid metadata journal entry: change %d has both a topic (%s) and log start offsets; only one is allowed", c.Rev, c.Topic.ID)
		}
		return []Change{c}, nil
	}
	first := d.Rev - Rev(len(d.Raised)) + 1
	switch {
	case len(d.Raised) == 0:
		return nil, fmt.Errorf("invalid metadata journal entry: change %d has neither a topic nor log start offsets", d.Rev)
	case first < 1:
		return nil, fmt.Errorf("invalid metadata journal entry: its log start offset changes begin at revision %d, which must be at least 1", first)
	case d.Deleted:
		return nil, fmt.Errorf("invalid metadata journal entry: change %d is a topic deletion but has no topic", d.Rev)
	}
	out := make([]Change, len(d.Raised))
	for i, r := range d.Raised {
		switch {
		case r.Topic.IsZero():
			return nil, fmt.Errorf("invalid metadata journal entry: change %d sets a log start offset but has no topic id", first+Rev(i))
		case r.Index < 0:
			return nil, fmt.Errorf("invalid metadata journal entry: change %d has the negative partition index %d", first+Rev(i), r.Index)
		case r.Gen < 1:
			return nil, fmt.Errorf("invalid metadata journal entry: change %d has history generation (purge counter) %d; it must be at least 1", first+Rev(i), r.Gen)
		case r.LogStart < 0:
			return nil, fmt.Errorf("invalid metadata journal entry: change %d sets the negative log start offset %d", first+Rev(i), r.LogStart)
		}
		out[i] = Change{Rev: first + Rev(i), Raised: &Raised{tiers.PartitionID{Topic: r.Topic, Index: r.Index}, r.Gen, r.LogStart}}
	}
	return out, nil
}

func changeKey(rev Rev, generation int64) string {
	return fmt.Sprintf("%s%020d-%010d", changePrefix, rev, generation)
}

func parseChangeKey(key string) (rev Rev, generation int64, ok bool) {
	n, ok := parseNumbers(strings.TrimPrefix(key, changePrefix), 2)
	if !ok {
		return 0, 0, false
	}
	return Rev(n[0]), n[1], true
}

// snapshotName holds the fields of a snapshot's key.
type snapshotName struct {
	generation int64
	rev        Rev
	seq        int64 // within the generation
}

func (n snapshotName) key() string {
	return fmt.Sprintf("%s%010d-%020d-%010d", snapshotPrefix, n.generation, n.rev, n.seq)
}

// partKey returns the key of a part. It sorts between the snapshot's own key and the next snapshot's,
// and older releases skip it.
func (n snapshotName) partKey(id string, index int) string {
	return fmt.Sprintf("%s.%s.%06d", n.key(), id, index)
}

func isPartKey(key string) bool {
	fields := strings.Split(key, ".")
	if len(fields) != 3 {
		return false
	}
	_, named := parseSnapshotKey(fields[0])
	_, numbered := parseNumbers(fields[2], 1)
	return named && numbered
}

func parseSnapshotKey(key string) (snapshotName, bool) {
	n, ok := parseNumbers(strings.TrimPrefix(key, snapshotPrefix), 3)
	if !ok {
		return snapshotName{}, false
	}
	return snapshotName{generation: n[0], rev: Rev(n[1]), seq: n[2]}, true
}

// parseNumbers parses want decimal numbers that are separated by dashes.
func parseNumbers(s string, want int) ([]int64, bool) {
	parts := strings.Split(s, "-")
	if len(parts) != want {
		return nil, false
	}
	out := make([]int64, want)
	for i, p := range parts {
		n, err := strconv.ParseInt(p, 10, 64)
		if err != nil || n < 0 {
			return nil, false
		}
		out[i] = n
	}
	return out, true
}
