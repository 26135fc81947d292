package recovery

// A bucket that is newer than its backup can still have lost objects that the backup has. No partition may open without
// them, so a recovery first copies them back. It takes only what the newest metadata needs, because the backup also has
// objects that were deleted on purpose.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/tiers/wal"
)

// Refill has the objects that the bucket needs and only the backup has.
type Refill struct {
	site     Site
	from     surveyed
	database Finding
	next     []string // the operator's steps if nothing else must be done

	lacking  map[string]remote.Object   // all that only the backup has, by key
	newest   control.State              // without segments; empty if no metadata is known to be current
	gapRows  map[history][]seal.Range   // the segments that stand for accepted losses
	deleting map[tiers.SegmentID]bool   // the segments whose rows await deletion
	merged   map[tiers.PartitionID]bool // the partitions with merged or compacted segments
	unproven []string                   // the topics in which the backup's records replace such segments

	objects  []remote.Object   // to copy, in the order of their keys
	packed   map[string]packed // by the keys of its two objects
	metadata *memory.Bucket    // of the packed segments
}

// FindRefill returns nil unless a choice keeps a bucket that lacks objects of the backup. It may need none of them.
func (s *Survey) FindRefill(ctx context.Context, c Choice) (*Refill, error) {
	refused := c.Action == Refuse && c.Refusal != NeedsEmptyDatabase
	if refused || c.FromBackup || s.Backup.State != Round || s.Bucket.State != Live && s.Bucket.State != Bare {
		return nil, nil
	}
	r := &Refill{
		site: s.site, from: s.backup, lacking: map[string]remote.Object{}, gapRows: map[history][]seal.Range{},
		packed: map[string]packed{}, metadata: memory.New(), deleting: map[tiers.SegmentID]bool{},
		merged: map[tiers.PartitionID]bool{},
	}
	for _, prefix := range []string{remote.TopicsPrefix, remote.WALPrefix} {
		if err := s.addLacking(ctx, prefix, r.lacking); err != nil {
			return nil, err
		}
	}
	if len(r.lacking) == 0 {
		return nil, nil
	}
	inWAL, err := s.neededInWAL(ctx)
	if err != nil {
		return nil, err
	}
	r.add(inWAL...)
	if err := s.addNeededSegments(ctx, r); err != nil {
		return nil, err
	}
	r.sort()
	var steps Plan
	s.addSteps(&steps, Choice{Action: Start}, s.memberIDs())
	r.next, r.database = steps.Next, s.databaseFinding(c)
	return r, nil
}

// Empty reports whether there is nothing to copy.
func (r *Refill) Empty() bool { return len(r.objects) == 0 }

// add takes those of the keys that only the backup has, each of them once.
func (r *Refill) add(keys ...string) {
	for _, key := range keys {
		if o, ok := r.lacking[key]; ok {
			r.objects = append(r.objects, o)
			delete(r.lacking, key)
		}
	}
}

func (r *Refill) sort() {
	slices.SortFunc(r.objects, func(a, b remote.Object) int { return cmp.Compare(a.Key, b.Key) })
}

// addLacking adds the objects below a prefix that the backup has and the bucket lacks.
func (s *Survey) addLacking(ctx context.Context, prefix string, lacking map[string]remote.Object) error {
	for o, err := range s.backup.List(ctx, remote.ListOptions{Prefix: prefix}) {
		if err != nil {
			return unreachable(s.backup.url, err)
		}
		lacking[o.Key] = o
	}
	for o, err := range s.bucket.List(ctx, remote.ListOptions{Prefix: prefix}) {
		if err != nil {
			return unreachable(s.bucket.url, err)
		}
		delete(lacking, o.Key)
	}
	return nil
}

// neededInWAL returns the keys of the missing objects that the newest index of the WAL uses. An older one can name
// objects that an erasure has released since.
func (s *Survey) neededInWAL(ctx context.Context) ([]string, error) {
	commits, err := wal.Recover(ctx, s.bucket)
	if err != nil {
		return nil, unreachable(s.bucket.url, err)
	}
	store, ok := s.store.(control.SealStore)
	if !ok || s.Bucket.Age != compare.Older {
		return commits.Lacking(), nil
	}
	checkpoint, entries, err := store.ReadWAL(ctx, 0)
	if err != nil {
		return nil, err
	}
	stored, err := commits.FromStore(ctx, s.bucket, checkpoint, entries)
	if err != nil {
		return nil, err
	}
	return cmp.Or(stored, commits).Lacking(), nil
}

// newestRows visits the rows of the newer of the database and the bucket's metadata, and returns the rest of that
// state. The state is empty if neither is known to be current.
func (s *Survey) newestRows(ctx context.Context, visit func(tiers.RemoteSegment)) (control.State, error) {
	if s.Database == DatabaseUsable && s.Bucket.Age != compare.Newer {
		return s.state, s.eachRow(ctx, visit)
	}
	st, journal, err := control.ReadJournal(ctx, s.bucket)
	if err != nil || len(journal.Damaged)+len(journal.Missing) > 0 || s.store != nil && s.Bucket.Age == compare.Older {
		return control.State{}, unreachable(s.bucket.url, err)
	}
	for _, row := range st.Segments {
		visit(row)
	}
	return st, nil
}

// addNeededSegments adds the objects of the segments whose rows are part of a log.
func (s *Survey) addNeededSegments(ctx context.Context, r *Refill) (err error) {
	var named []tiers.RemoteSegment
	r.newest, err = s.newestRows(ctx, func(row tiers.RemoteSegment) {
		if row.State != tiers.CopyFinished {
			r.deleting[row.ID] = true
			return
		}
		r.merged[row.Partition] = r.merged[row.Partition] || row.Generation > 0
		if row.Size == batch.HeaderSize {
			h := history{row.Partition, row.Gen}
			r.gapRows[h] = extend(r.gapRows[h], seal.Range{From: row.Base, End: row.End})
		}
		if r.lacking[remote.SegmentKey(row)].Key != "" || r.lacking[remote.MetaKey(row)].Key != "" {
			named = append(named, row)
		}
	})
	r.newest.Segments = nil
	r.newest.Topics = slices.DeleteFunc(slices.Clone(r.newest.Topics), func(t control.Topic) bool {
		return t.Deleted() || t.Configs["remote.storage.enable"] == "false"
	})
	partitions := partitionsOf(r.newest)
	for _, row := range named {
		if p, live := partitions[row.Partition]; live && row.Gen == p.Gen && row.End > p.LogStart {
			r.add(remote.SegmentKey(row), remote.MetaKey(row))
		}
	}
	return err
}

// Describe adds the copy to the plan of a recovery from the refilled bucket.
func (r *Refill) Describe(p *Plan) {
	objects := human.Count(len(r.objects), "object")
	for i, f := range p.Found {
		if f.Store == "database" && r.database.State == "intact" { // it lacks only the rows of the copies
			p.Found[i] = r.database
		}
		if f.Store == "bucket" && f.State == "intact" {
			p.Found[i] = Finding{f.Store, "damaged", fmt.Sprintf("it lacks %s that the backup can supply", objects)}
		}
	}
	if p.Action == Refuse {
		return
	}
	if len(r.unproven) > 0 {
		p.Notes = append(p.Notes, "deleted keys can return in these topics, if they were compacted for a while after "+
			"the backup: "+strings.Join(r.unproven, ", "))
	}
	summary := "copy " + objects + " from the backup to the bucket"
	if p.Summary == "" {
		p.Summary, p.Next = summary, r.next
		return
	}
	p.Summary = summary + "; then " + strings.Replace(p.Summary, "change nothing", "change nothing else", 1)
}
