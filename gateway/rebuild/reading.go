package rebuild

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/needed"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/gateway/storedlog"
	"github.com/strandline-io/strandline/remoteindex"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The read-only pass also serves backups, checks and imports, which read a bucket that a node may be writing.

// SegmentFacts is the part of a segment's metadata object that decides its place in the log.
type SegmentFacts struct {
	Segment       tiers.RemoteSegment
	Lineage       tiers.Lineage
	Topic         string
	Transactional bool
}

// DecodeFacts decodes a metadata object.
func DecodeFacts(raw []byte) (*SegmentFacts, error) {
	m, err := remote.DecodeMeta(raw)
	if err != nil {
		return nil, err
	}
	m.Segment.MetaSize = int64(len(raw))
	return &SegmentFacts{m.Segment, m.Lineage, m.TopicName, local.HasTransactions(m.Producers)}, nil
}

// Backup describes a bucket that holds one round of a backup.
type Backup struct {
	Of      string    `json:"of"`                // the location of the source
	At      time.Time `json:"at"`                // when the round read the source
	Lacking []string  `json:"lacking,omitempty"` // keys that the round copied, and that are now missing or corrupt

	Archived []string `json:"archived,omitempty"` // keys that must be restored before they can be read
}

// ReadOptions configure Read. All fields are optional.
type ReadOptions struct {
	// Live is the bucket that nodes write to. It may be the one that is read.
	Live   remote.Bucket
	Backup *Backup
	// Facts returns the content of a metadata object if it is known, and otherwise nil.
	Facts func(key string) *SegmentFacts
	// Earlier is a reading of the same bucket, whose metadata objects need not be read again.
	Earlier *Reading
	// Topics restricts the reading to the topics with these names.
	Topics   []string
	Progress *Progress
}

// Reading is the state that a rebuild would restore.
type Reading struct {
	Report Report
	// Late has the segments that were left out, because they may be newer than the commit log that was read.
	Late []tiers.RemoteSegment

	run *run
}

// Read reads a bucket without its claim, and writes nothing.
func Read(ctx context.Context, b remote.Bucket, o ReadOptions) (*Reading, error) {
	r := &run{bucket: &counted{Bucket: b}, began: time.Now(), reader: &o, opts: Options{
		DryRun: true, Node: 1, Now: time.Now, Backup: o.Backup, Progress: cmp.Or(o.Progress, new(Progress)),
	}}
	if o.Earlier != nil {
		r.verified = o.Earlier.run.verified
	}
	r.begin(nil)
	report, err := r.finish(r.read(ctx))
	if err != nil {
		return nil, err
	}
	o.Earlier = nil
	return &Reading{report, r.late, r}, nil
}

// selectTopics forgets the topics that ReadOptions.Topics does not name, and returns the others among listed.
func (r *run) selectTopics(listed []tiers.TopicID) []tiers.TopicID {
	if !r.selective() {
		return listed
	}
	st, other := &r.state, func(id tiers.TopicID) bool { return r.topic(id) == nil }
	st.Topics = slices.DeleteFunc(st.Topics, func(t control.Topic) bool {
		return !slices.Contains(r.reader.Topics, t.Name)
	})
	st.Segments = slices.DeleteFunc(st.Segments, func(s tiers.RemoteSegment) bool { return other(s.Partition.Topic) })
	st.Offsets = slices.DeleteFunc(st.Offsets, func(o control.OffsetCommit) bool { return other(o.Partition.Topic) })
	return slices.DeleteFunc(listed, other)
}

func (r *run) selective() bool { return r.reader != nil && len(r.reader.Topics) > 0 }

// leaveOutLate ignores the segments whose records are still in the WAL, if the commit log has grown since it
// was read. Such a segment can have later records and outcomes of transactions than the other partitions,
// which would look like lost commits.
func (r *run) leaveOutLate(ctx context.Context, finds []*topicFinds) (err error) {
	if r.reader == nil || r.reader.Live == nil {
		return nil
	}
	if r.overtaken, err = r.wal.Overtaken(ctx, r.reader.Live); err != nil || !r.overtaken {
		return err
	}
	for _, t := range finds {
		t.segments = slices.DeleteFunc(t.segments, func(f *finding) bool {
			bounds, ok := r.wal.Bounds(f.segment.Partition, f.segment.Gen)
			late := ok && f.segment.Base >= bounds.From
			if late {
				r.late = append(r.late, f.segment)
			}
			return late
		})
	}
	return nil
}

// Position orders the states of one cluster. None of its counters decreases.
type Position struct {
	Revision  control.Rev `json:"revision"`
	Snapshots int64       `json:"snapshots"`
	Commits   int64       `json:"commits"`
}

// Position returns how far the cluster had come.
func (v *Reading) Position() Position {
	r := v.run
	return Position{r.state.Rev - control.Rev(len(r.revived)), r.state.Snapshots, r.wal.Sequence()}
}

// Uploads returns how far the classic partitions had come, which Position shows only from the next snapshot on.
func (v *Reading) Uploads() compare.Uploads { return v.run.reached.Uploads }

// LackingWAL returns the keys of the WAL objects that are in use and missing.
func (v *Reading) LackingWAL() []string { return v.run.wal.Lacking() }

// Rewritten reports whether an erase request or a policy may have removed records that earlier versions of a
// topic's segments have.
func (v *Reading) Rewritten(id tiers.TopicID) bool {
	t := v.run.topic(id)
	return t != nil && t.Configs[control.Rewritten] != ""
}

// Trash returns the segments that a restore would read from the selected ranges at a time. It leaves out the
// removals from which an erase request may have deleted some.
func (v *Reading) Trash(
	ctx context.Context, at time.Time, selected func(trash.Range) bool,
) ([]tiers.RemoteSegment, error) {
	stored, err := v.run.storedTrash(at)
	if err != nil {
		return nil, err
	}
	var segments []tiers.RemoteSegment
	err = stored.EachWhole(ctx, "", selected, func(_ tiers.TopicPartition, uses []trash.Use) error {
		for n := range (needed.Scope{Trash: uses}).Needs {
			if n.Reason == needed.Trash {
				segments = append(segments, n.Segment)
			}
		}
		return nil
	})
	return segments, err
}

// LostTrash returns the sorted keys that the selected ranges need at a time, and that are missing or damaged.
func (v *Reading) LostTrash(ctx context.Context, at time.Time, selected func(trash.Range) bool) ([]string, error) {
	stored, err := v.run.storedTrash(at)
	if err != nil {
		return nil, err
	}
	lost, err := needed.LostTrash(ctx, stored, "", selected)
	return needed.Keys(lost), err
}

// Policies returns the keys of the modules, signatures and data sets that must not be deleted. Each maps to
// whether it must also exist.
func (v *Reading) Policies() map[string]bool {
	keys := map[string]bool{}
	for n := range v.run.policies().Needs {
		keys[n.Key] = keys[n.Key] || n.MustExist
	}
	return keys
}

func (r *run) policies() needed.Scope {
	return needed.Scope{Topics: r.state.Topics, Defaults: r.deletion.Origin.Defaults}
}

// Manifests returns those of the keys that the trash needs as manifests at a time, whether or not they exist.
func (v *Reading) Manifests(at time.Time, keys []string) ([]string, error) {
	stored, err := v.run.storedTrash(at)
	if err != nil {
		return nil, err
	}
	return stored.Unexpired(keys)
}

func (r *run) storedTrash(at time.Time) (trash.Stored, error) {
	settings, err := topicconfig.NewReplicated(true, true, r.deletion.Origin.Defaults)
	if err != nil { // the bucket has only some of the defaults, which may be invalid by themselves
		settings, err = topicconfig.NewReplicated(true, true, nil)
	}
	if err != nil {
		return trash.Stored{}, err
	}
	stored := trash.Stored{Bucket: r.bucket.Bucket, State: &r.state, Settings: settings, Now: at}
	stored.Suspended = slices.ContainsFunc(r.state.Topics, func(t control.Topic) bool {
		_, suspended := r.doubted[t.ID]
		return suspended && !t.Deleted()
	})
	stored.Erased = needed.Erased(r.state.Documents)
	return stored, nil
}

// History returns the history generation of a partition of the report.
func (v *Reading) History(p PartitionReport) tiers.HistoryGen {
	return v.run.topic(p.ID).Partitions[p.Index].Gen
}

// Evidence returns what the reading knows about a partition of the report, apart from its segments.
func (v *Reading) Evidence(p PartitionReport) plan.Evidence {
	t := v.run.topic(p.ID)
	return v.run.evidence(t, &t.Partitions[p.Index], nil)
}

// TakenOver reports whether a segment belongs to a history that a take-over has discarded.
func (v *Reading) TakenOver(id tiers.SegmentID) bool { return slices.Contains(v.run.takenOver, id) }

// Topics returns the topics by name, with readers of their records.
func (v *Reading) Topics() (map[string]*storedlog.Topic, error) {
	r, byName, byID := v.run, map[string]*storedlog.Topic{}, map[tiers.TopicID]*storedlog.Topic{}
	for _, t := range r.state.Topics {
		out := &storedlog.Topic{
			ID: t.ID, Name: t.Name, CreatedAt: t.CreatedAt, Overrides: topicconfig.SetOf(t), Deleted: t.Deleted(),
			Defaults: r.deletion.Origin.Defaults, Erasures: map[string]bool{}, Doubt: r.doubted[t.ID].String(),
		}
		if topicconfig.Importing(t.Configs) {
			out.Doubt = "its own import had not finished"
		}
		byName[t.Name], byID[t.ID] = out, out
	}
	rows := map[tiers.PartitionID][]tiers.RemoteSegment{}
	for _, s := range r.state.Segments {
		if s.State == tiers.CopyFinished {
			rows[s.Partition] = append(rows[s.Partition], s)
		}
	}
	for _, p := range v.Report.Partitions {
		l, err := v.log(p, rows[tiers.PartitionID{Topic: p.ID, Index: p.Index}])
		if err != nil {
			return nil, err
		}
		byID[p.ID].Logs = append(byID[p.ID].Logs, l)
	}
	for _, o := range r.state.Offsets {
		if t := byID[o.Partition.Topic]; t != nil && t.Logs[o.Partition.Index].Gen == o.Gen {
			t.Offsets = append(t.Offsets, o)
		}
	}
	for _, e := range erasuresOf(r.state) {
		if t := byID[e.Topic]; t != nil {
			t.Erasures[e.id()] = e.ended()
		}
	}
	return byName, nil
}

func (v *Reading) log(p PartitionReport, rows []tiers.RemoteSegment) (l *storedlog.Log, err error) {
	r, id := v.run, tiers.PartitionID{Topic: p.ID, Index: p.Index}
	bucket := withRegenerated{r.bucket.Bucket, r.metadata}
	l = &storedlog.Log{Bucket: bucket, ID: id, Gen: v.History(p), Truth: remoteindex.Truth{
		Lineage: r.lineages[id].TruncateStart(p.LogStart), Start: p.LogStart, Bound: p.LogEnd,
	}}
	for _, g := range p.Gaps {
		l.Gaps = append(l.Gaps, seal.Range{From: g.Start, End: g.End})
	}
	if _, ok := r.wal.Bounds(id, l.Gen); ok && p.Seal != nil {
		l.WAL, l.WALStart, l.Aborted = r.wal, p.Seal.WALStart, r.wal.Aborted(id)
	}
	l.Index, err = remoteindex.New(id, l.Gen, slices.DeleteFunc(rows, func(s tiers.RemoteSegment) bool {
		return s.Gen != l.Gen || slices.ContainsFunc(p.Problems, func(q Problem) bool { return q.Segment == s.ID })
	}))
	return l, err
}
