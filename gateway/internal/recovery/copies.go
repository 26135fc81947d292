package recovery

// The comparison of the bucket with the backup.

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// parallelReads bounds the metadata objects that are read at once.
const parallelReads = 16

// compareCopies returns the age of the bucket relative to the backup. starts is the result of Survey.judgeStarts.
func compareCopies(ctx context.Context, bucket, other surveyed, starts compare.Order) (compare.Result, error) {
	var evidence [2]compare.Store
	for i, b := range []surveyed{bucket, other} {
		commits, err := wal.Recover(ctx, b)
		if err != nil {
			return compare.Result{}, unreachable(b.url, err)
		}
		e := &evidence[i]
		e.Revisions, e.Snapshots = compare.Reached(int64(b.outline.Rev)), compare.Reached(b.outline.Snapshots)
		e.Commits, e.Unread = compare.Reached(commits.Sequence()), b.journal.Damaged
		if e.Claim, err = b.history(ctx); err != nil {
			return compare.Result{}, err
		}
	}
	// A bucket that has lost its claim gets one of generation 1 again, which is no sign of a rollback.
	restarted := beganAnew(evidence[0].Claim, evidence[1].Claim)
	if restarted {
		evidence[0].Claim, evidence[1].Claim = nil, nil
	}
	if starts == compare.Diverged {
		return compare.Result{
			Order:  compare.Diverged, // whichever has come further since
			First:  []string{"its nodes have started or been rebuilt without the backup's last writes"},
			Second: []string{"it lacks whatever they have written since"},
		}, nil
	}
	if starts == compare.Forgotten {
		if has, err := bucket.hasNewestRecordsOf(ctx, other); !has {
			return compare.Result{
				Order:  starts,
				First:  []string{"it lacks records of the backup, and the recorded starts do not show why"},
				Second: []string{"it lacks anything that the nodes may have written since"},
			}, err
		}
	}
	// Between two snapshots only the uploads differ, and a bucket that has lost snapshots only seems older.
	age := compare.Stores(evidence[0], evidence[1])
	if restarted && age.Order != compare.Newer {
		age.Order = compare.Unknown // only the database can decide
		return age, nil
	}
	seemsOlder := age.Order == compare.Older && other.Backup != nil
	if age.Order != compare.Same && !seemsOlder {
		return age, nil
	}
	bucketLacks, backupLacks, err := compareUploads(ctx, bucket, other)
	if err != nil {
		return compare.Result{}, err
	}
	const why = "it lacks the latest uploads of a partition"
	if bucketLacks {
		evidence[0].Lacks = []string{why}
	}
	if backupLacks {
		evidence[1].Lacks = []string{why}
	}
	// A bucket that has lost objects looks the same as one that has diverged. Only the database can tell them apart.
	if age = compare.Stores(evidence[0], evidence[1]); age.Order == compare.Diverged {
		age.Order = compare.Unknown
	}
	return age, nil
}

const unknownRollbackNote = "the bucket's claim does not show what followed the backup's round, so it is " +
	"unknown whether the bucket was rolled back and used since; if it was, each has records that the other lacks"

// judgeStarts compares the backup with the starts that the bucket has had since. If the claim is lost, it uses the
// marks that a database which stays in use would restore. Without those, a backup from which the nodes are kept apart
// counts as forgotten, so that the bucket takes none of its records.
func (s *Survey) judgeStarts(progress compare.Progress) compare.Order {
	marks := s.bucket.claim.History().Marks
	if s.Bucket.Unclaimed && s.Database == DatabaseUsable && s.Bucket.Age != compare.Newer {
		marks = s.RememberedClaim().MarksFor(nil, s.bucket.journal.Newest)
	}
	order := s.backup.JudgeStarts(marks, progress)
	if order == compare.Unknown && s.Backup.Left {
		return compare.Forgotten
	}
	return order
}

// hasNewestRecordsOf reports whether a bucket has the objects of backup.Source.NewestRecords.
func (b surveyed) hasNewestRecordsOf(ctx context.Context, round surveyed) (bool, error) {
	lacking := map[string]bool{}
	for _, key := range round.NewestRecords() {
		lacking[key] = true
	}
	for _, prefix := range []string{remote.TopicsPrefix, walDataPrefix} {
		for o, err := range b.List(ctx, remote.ListOptions{Prefix: prefix}) {
			if err != nil {
				return false, unreachable(b.url, err)
			}
			delete(lacking, o.Key)
		}
	}
	return len(lacking) == 0, nil
}

// beganAnew reports whether two claims have different first holders, as after a bucket has lost its metadata.
func beganAnew(bucket, backup *compare.Claim) bool {
	if bucket == nil || backup == nil {
		return false
	}
	first := func(c *compare.Claim) compare.Holder {
		return slices.MinFunc(append(slices.Clip(c.Earlier), c.Holder), func(a, b compare.Holder) int {
			return cmp.Compare(a.Generation, b.Generation)
		})
	}
	ours, theirs := first(bucket), first(backup)
	return ours.Generation == 1 && theirs.Generation == 1 && ours.Instance != theirs.Instance
}

// compareUploads reports whether each store lacks the last upload of one of the other's partitions.
func compareUploads(ctx context.Context, first, second surveyed) (firstLacks, secondLacks bool, _ error) {
	ours, err := first.lastSegments(ctx)
	if err != nil {
		return false, false, err
	}
	theirs, err := second.lastSegments(ctx)
	if err != nil {
		return false, false, err
	}
	oursNeeded := ours.notRemoved(first.outline, second.outline)
	theirsNeeded := theirs.notRemoved(second.outline, first.outline)
	for h := range oursNeeded {
		secondLacks = secondLacks || len(theirs[h]) == 0
	}
	for h := range theirsNeeded {
		firstLacks = firstLacks || len(ours[h]) == 0
	}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for h, our := range ours {
		their, both := theirs[h]
		if !both || slices.EqualFunc(our, their, func(a, b tiers.RemoteSegment) bool { return a.ID == b.ID }) {
			continue
		}
		g.Go(func() error { // a merge lowers the base of the last segment, so the keys cannot decide
			ourTails, err := first.describe(ctx, our)
			if err != nil {
				return err
			}
			theirTails, err := second.describe(ctx, their)
			order, unknown := plan.CompareTails(ourTails, theirTails), ourTails == nil || theirTails == nil
			mu.Lock()
			defer mu.Unlock()
			firstLacks = firstLacks || (unknown || order < 0) && len(theirsNeeded[h]) > 0
			secondLacks = secondLacks || (unknown || order > 0) && len(oursNeeded[h]) > 0
			return err
		})
	}
	err = g.Wait()
	return firstLacks, secondLacks, err
}

// describe reads the metadata objects of segments. It returns nil if one of them is lost.
func (b surveyed) describe(ctx context.Context, named []tiers.RemoteSegment) (described []plan.Found, _ error) {
	for _, s := range named {
		m, err := b.readMeta(ctx, remote.MetaKey(s))
		if m == nil {
			return nil, err
		}
		described = append(described, plan.Found{Segment: m.Segment, Lineage: m.Lineage})
	}
	return described, nil
}

// readMeta returns nil for a metadata object that is missing or corrupt.
func (b surveyed) readMeta(ctx context.Context, key string) (meta *remote.SegmentMeta, _ error) {
	_, _, err := remote.ReadSound(ctx, b, key, remote.MaxMetaSize, func(raw []byte) error {
		m, err := remote.DecodeMeta(raw)
		if err == nil {
			meta = m
		}
		return err
	})
	return meta, unreachable(b.url, err)
}

// lastSegments has the segments with which each history can end, in the order of their base offsets. They have only
// the fields of their keys.
type lastSegments map[history][]tiers.RemoteSegment

type history struct {
	id  tiers.PartitionID
	gen tiers.HistoryGen
}

func (b surveyed) lastSegments(ctx context.Context) (lastSegments, error) {
	last := lastSegments{}
	return last, b.eachSegment(ctx, func(name remote.SegmentName, _ remote.Object) {
		if name.Meta { // that object is written last
			h := history{name.Partition, name.Gen}
			last[h] = plan.PossibleTails(last[h], name.Segment())
		}
	})
}

// notRemoved returns the histories whose last segment has not been deleted, purged or trimmed between two states.
func (l lastSegments) notRemoved(earlier, later control.State) lastSegments {
	before, after := partitionsOf(earlier), partitionsOf(later)
	deleted := map[tiers.TopicID]bool{}
	for _, t := range later.Topics {
		deleted[t.ID] = t.Deleted()
	}
	left := lastSegments{}
	for h, last := range l {
		_, existed := before[h.id]
		p, exists := after[h.id]
		trimmed := exists && (h.gen < p.Gen || h.gen == p.Gen && last[len(last)-1].Base < p.LogStart)
		// A state that has no later revision cannot have deleted the topic, and may have lost its snapshots.
		dropped := existed && !exists && later.Rev > earlier.Rev
		if !trimmed && !deleted[h.id.Topic] && !dropped {
			left[h] = last
		}
	}
	return left
}

func (b surveyed) eachSegment(ctx context.Context, visit func(remote.SegmentName, remote.Object)) error {
	for o, err := range b.List(ctx, remote.ListOptions{Prefix: remote.TopicsPrefix}) {
		if err != nil {
			return unreachable(b.url, err)
		}
		if name, foreign := remote.ParseKey(o.Key); foreign == nil {
			visit(name, o)
		}
	}
	return nil
}
