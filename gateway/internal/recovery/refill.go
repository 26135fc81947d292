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

	lacking    map[string]remote.Object               // all that only the backup has whole, by key
	newest     control.State                          // without segments
	gapRows    map[history][]seal.Range               // the segments that stand for accepted losses
	asUploaded map[history][]seal.Range               // the segments that were neither merged nor compacted
	unfinished map[tiers.SegmentID]tiers.SegmentState // the segments whose upload or deletion is under way
	merged     map[tiers.PartitionID]bool             // the partitions with merged or compacted segments
	// incomplete means that newest may lack changes, such as an erasure.
	incomplete bool
	// predatesRound means that newest can lack the rows of segments that the last round has copied.
	predatesRound bool

	unproven []string // the topics in which the backup's records replace merged segments
	declined Plan     // has only lines about the backup's records, mostly those that are not copied

	objects  []remote.Object   // to copy, in the order of their keys
	packed   map[string]packed // by the keys of its two objects
	verified int               // how many of the first objects are known to be intact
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
		packed: map[string]packed{}, metadata: memory.New(), asUploaded: map[history][]seal.Range{},
		unfinished: map[tiers.SegmentID]tiers.SegmentState{}, merged: map[tiers.PartitionID]bool{},
	}
	for _, prefix := range []string{remote.TopicsPrefix, remote.WALPrefix} {
		if err := s.addLacking(ctx, prefix, r.lacking); err != nil {
			return nil, err
		}
	}
	if len(r.lacking) == 0 {
		return nil, nil
	}
	if err := s.addNeededWAL(ctx, r); err != nil {
		return nil, err
	}
	if err := s.addNeededSegments(ctx, r); err != nil {
		return nil, err
	}
	var steps Plan
	s.addSteps(&steps, Choice{Action: Start}, s.memberIDs())
	r.next, r.database = steps.Next, s.databaseFinding(c)
	return r, nil
}

// Empty reports whether there is nothing to copy.
func (r *Refill) Empty() bool { return len(r.objects) == 0 }

// Explain makes the plans of a survey name the backup's records that an empty refill leaves out.
func (r *Refill) Explain(s *Survey) { s.declined = r.declined }

// add takes those of the keys that only the backup has, each of them once.
func (r *Refill) add(keys ...string) {
	for _, key := range keys {
		if o, ok := r.lacking[key]; ok {
			r.objects = append(r.objects, o)
			delete(r.lacking, key)
		}
	}
}

// addLacking adds the objects below a prefix that the backup has, and that are missing or truncated in the bucket.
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
		if o.Size >= lacking[o.Key].Size || !holdsRecords(o.Key) {
			delete(lacking, o.Key)
		}
	}
	return nil
}

// The parts of the WAL. The start object is only a hint, and the only one that is ever replaced.
const (
	walDataPrefix   = remote.WALPrefix + "data/"
	commitLogPrefix = remote.WALPrefix + "index/"
	commitLogStart  = commitLogPrefix + "start"
)

// holdsRecords reports whether a key names a segment's records or a WAL object, whose content never changes.
func holdsRecords(key string) bool {
	name, foreign := remote.ParseKey(key)
	return foreign == nil && !name.Meta || strings.HasPrefix(key, walDataPrefix)
}

// addNeededWAL adds the missing objects that the newest index of the WAL uses. An older one can name objects that an
// erasure has released since.
func (s *Survey) addNeededWAL(ctx context.Context, r *Refill) error {
	commits, err := s.completeCommitLog(ctx, r)
	if err != nil {
		return err
	}
	if store, ok := s.store.(control.SealStore); ok && s.Bucket.Age == compare.Older {
		checkpoint, entries, err := store.ReadWAL(ctx, 0)
		if err != nil {
			return err
		}
		stored, err := commits.FromStore(ctx, s.bucket, checkpoint, entries)
		if err != nil {
			return err
		}
		commits = cmp.Or(stored, commits)
	}
	r.add(commits.Lacking()...)
	return nil
}

// completeCommitLog returns the bucket's index of the WAL, with the backup's commit log if that has all missing
// entries. Only the bucket shows where the log ends, so this needs its last entry.
func (s *Survey) completeCommitLog(ctx context.Context, r *Refill) (*wal.Recovery, error) {
	own, err := wal.Recover(ctx, s.bucket)
	if err != nil || own.Err() == nil || own.Entries == 0 {
		return own, unreachable(s.bucket.url, err)
	}
	for key := range r.lacking {
		if strings.HasPrefix(key, commitLogPrefix) && key != commitLogStart {
			r.add(key)
		}
	}
	if err := r.dropDamaged(ctx); err != nil {
		return nil, err
	}
	whole, err := wal.Recover(ctx, r.Preview(s.bucket))
	if err != nil || whole.Err() == nil && whole.Sequence() == own.Sequence() {
		return whole, unreachable(s.bucket.url, err)
	}
	r.objects, r.verified = nil, 0
	return own, nil
}

// readNewest sets r.newest to the newer of the database and the bucket's metadata, and visits its rows.
func (s *Survey) readNewest(ctx context.Context, r *Refill, visit func(tiers.RemoteSegment)) error {
	if s.Database == DatabaseUsable && s.Bucket.Age != compare.Newer || s.store != nil && s.Bucket.Age == compare.Older {
		r.newest, r.incomplete = s.state, s.Database != DatabaseUsable
		return s.eachRow(ctx, visit)
	}
	st, journal, err := control.ReadJournal(ctx, s.bucket)
	if err != nil {
		return unreachable(s.bucket.url, err)
	}
	for _, row := range st.Segments {
		visit(row)
	}
	r.newest, r.incomplete = st, len(journal.Damaged)+len(journal.Missing) > 0
	r.predatesRound = st.Snapshots <= s.backup.outline.Snapshots // only snapshots have rows
	return nil
}

// addNeededSegments adds the objects of the segments whose rows are part of a log.
func (s *Survey) addNeededSegments(ctx context.Context, r *Refill) error {
	var named []tiers.RemoteSegment
	err := s.readNewest(ctx, r, func(row tiers.RemoteSegment) {
		if row.State != tiers.CopyFinished {
			r.unfinished[row.ID] = row.State
			return
		}
		r.merged[row.Partition] = r.merged[row.Partition] || row.Generation > 0
		h, offsets := history{row.Partition, row.Gen}, seal.Range{From: row.Base, End: row.End}
		if row.Size == batch.HeaderSize {
			r.gapRows[h] = extend(r.gapRows[h], offsets)
		} else if isAsUploaded(row) {
			r.asUploaded[h] = extend(r.asUploaded[h], offsets)
		}
		if r.lacking[remote.SegmentKey(row)].Key != "" || r.lacking[remote.MetaKey(row)].Key != "" {
			named = append(named, row)
		}
	})
	if err != nil {
		return err
	}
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
	return r.dropDamaged(ctx)
}

// isAsUploaded reports whether a row shows that the cleaner has not changed its records. A stand-in shows nothing.
func isAsUploaded(row tiers.RemoteSegment) bool {
	return row.Generation == 0 && row.Size != tiers.StandInSize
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
	p.Extend(&r.declined)
	if r.incomplete {
		p.Notes = append(p.Notes, "the newest metadata is lost, so records that were deleted, erased or given up since "+
			"the backup can return")
	}
	if len(r.unproven) > 0 {
		p.Notes = append(p.Notes, "deleted keys can return in these topics, if they were compacted for a while after "+
			"the backup: "+strings.Join(r.unproven, ", "))
	}
	summary := "copy " + objects + " from the backup to the bucket"
	if p.Summary == "" {
		p.Summary = summary
		if len(p.Next) == 0 {
			p.Next = r.next
		}
		return
	}
	p.Summary = summary + "; then " + strings.Replace(p.Summary, "change nothing", "change nothing else", 1)
}
