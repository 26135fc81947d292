package trash

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/ageclock"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/deleter"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Options holds the dependencies of a Bin.
type Options struct {
	Bucket    remote.Bucket
	Store     control.Store
	Documents control.DocumentWriter // without Publish
	Format    *format.Gate
	Settings  *topicconfig.Table
	Now       func() time.Time
	Clock     *ageclock.Clock
	DiskLow   func() bool // the node is about to reject writes
	Log       hclog.Logger
}

// Catalog has the topics that clients see, and those with control.DeletedMark.
type Catalog interface {
	Topics() []control.Topic
	Topic(name string) (control.Topic, bool)
	TopicByID(id tiers.TopicID) (control.Topic, bool)
}

// Host is what a Bin needs from the broker.
type Host struct {
	Catalog   func() Catalog
	Snapshot  func(context.Context) error
	Checks    deleter.Checks // all but NotHeld
	Suspended func() bool    // the metadata is in doubt after a rebuild
}

// Bin is a node's access to the trash, and the partition.Keeper of its partitions. It is safe for concurrent use.
// The methods that the broker and the collector call also work on the nil Bin of a node without a bucket.
type Bin struct {
	o          Options
	host       Host
	started    time.Time
	publishing pause.Turn
	heldNames  atomic.Pointer[heldNames]

	mu     sync.Mutex // serializes the changes of pauses
	pauses atomic.Pointer[[]Pause]
}

// New returns a Bin. Only BeforeDefaults can precede Attach.
func New(o Options) *Bin {
	b := &Bin{o: o}
	b.pauses.Store(&[]Pause{})
	return b
}

// Attach must precede any concurrent use.
func (b *Bin) Attach(h Host) { b.host, b.started = h, b.o.Now() }

// Options returns the dependencies, which a restore shares.
func (b *Bin) Options() Options { return b.o }

// Keep returns how long the records that a person removes from a topic now stay in the trash.
func (b *Bin) Keep(t control.Topic) time.Duration {
	if b == nil || b.o.Format.Level() < format.Trash {
		return 0
	}
	return b.o.Settings.Undo(t.Configs)
}

// PrepareExpired is Prepare for KeepExpired. Partitions call it before the time limit of an expiry starts.
func (b *Bin) PrepareExpired(ctx context.Context, s partition.Span, byPolicy bool) error {
	live, m, err := b.expiry(ctx, s, byPolicy)
	if err != nil || m == nil || len(m.Pieces) == 0 {
		return err
	}
	return b.Prepare(ctx, live)
}

// KeepExpired implements partition.Keeper.
func (b *Bin) KeepExpired(ctx context.Context, s partition.Span, byPolicy bool) error {
	live, m, err := b.expiry(ctx, s, byPolicy)
	if err != nil || m == nil {
		return err
	}
	if len(m.Pieces) == 0 { // the bucket may be down
		b.warnOfGaps(m)
		return nil
	}
	if m.At, err = b.Begin(ctx, live); err != nil {
		return err
	}
	return b.Add(ctx, *m)
}

// expiry returns the topic of expired records, and their manifest if they belong in the trash.
func (b *Bin) expiry(ctx context.Context, s partition.Span, byPolicy bool) (control.Topic, *Manifest, error) {
	const op = "keep the records of"
	live, ok := b.host.Catalog().TopicByID(s.ID.Topic)
	if !ok || live.Deleted() {
		return live, nil, tiers.E(tiers.UnknownTopicID, op, s.ID.String(), "the topic is not available")
	}
	m := ManifestOf(s)
	m.Cause, m.KeepMs = Shortened, b.Keep(live).Milliseconds()
	switch {
	case len(m.Pieces) == 0 && (byPolicy || m.From == m.To):
		return live, nil, nil
	case byPolicy && b.o.Format.Level() >= format.Trash && b.grace(live.Configs) > 0:
		m.Cause, m.KeepMs = Policy, 0
	case byPolicy || m.KeepMs == 0:
		return live, nil, nil
	default:
		if t, err := b.Topic(ctx, live.ID); err != nil || t.ShortenedUntil <= b.Now().UnixMilli() {
			return live, nil, err
		}
		if s.Uploading && !b.o.DiskLow() {
			return live, nil, tiers.E(tiers.RemoteUnavailable, op, live.Name, "their upload has not finished")
		}
	}
	return live, &m, nil
}

func (b *Bin) grace(configs map[string]string) time.Duration {
	if r := b.o.Settings.Config(configs).Retention; !r.ForgetRemote {
		return r.Envelope.Grace
	}
	return 0
}

// Add is Put that first adds the offsets which the removal deletes, or leaves below the log start.
func (b *Bin) Add(ctx context.Context, m Manifest) (err error) {
	if m.Commits, err = b.Commits(ctx, m.Partition, m.Gen); err != nil {
		return err
	}
	if m.Cause != Deleted && m.Cause != Purged {
		m.Commits = slices.DeleteFunc(m.Commits, func(c Commit) bool { return c.Offset >= m.To })
	}
	b.warnOfGaps(&m)
	return b.Put(ctx, m)
}

func (b *Bin) warnOfGaps(m *Manifest) {
	if gaps := m.Gaps(); len(gaps) > 0 || m.Leaderless {
		t, _ := b.host.Catalog().TopicByID(m.Partition.Topic)
		b.o.Log.Warn("some removed records cannot be restored, because they could not be uploaded",
			"topic", t.Deletion().Name, "partition", m.Partition.Index,
			"cause", m.Cause, "offsets", gaps, "offline", m.Leaderless)
	}
}

// Commits returns the offsets that groups have committed in a live history.
func (b *Bin) Commits(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (out []Commit, _ error) {
	groups, err := b.o.Store.Groups(ctx)
	if err != nil || len(groups) == 0 {
		return nil, err
	}
	rows, err := control.OffsetsOf(ctx, b.o.Store, groups, []tiers.PartitionID{id})
	for _, row := range rows {
		if row.Partition == id && row.Gen == gen {
			out = append(out, Commit{[]byte(row.Group), row.Offset, []byte(row.Metadata)})
		}
	}
	return out, err
}

// Unkept implements partition.Keeper, for the segments of any partitions (TRASH-2).
func (b *Bin) Unkept(ctx context.Context, segments []tiers.RemoteSegment) (out []tiers.RemoteSegment, _ error) {
	for len(segments) > 0 {
		id, n := segments[0].Partition, 1
		for n < len(segments) && segments[n].Partition == id {
			n++
		}
		kept, err := b.Kept(ctx, id, segments[:n]...)
		if err != nil {
			return nil, err
		}
		out, segments = append(out, slices.DeleteFunc(slices.Clone(segments[:n]), kept)...), segments[n:]
	}
	return out, nil
}

// Kept reports whether the objects of a segment are trash. The segment's End may be 0.
type Kept func(tiers.RemoteSegment) bool

// Kept reads the manifests of a partition. If segments are given, the result is valid only for those.
func (b *Bin) Kept(ctx context.Context, id tiers.PartitionID, among ...tiers.RemoteSegment) (Kept, error) {
	uses, err := b.Uses(ctx, id, among...)
	if err != nil {
		return nil, err
	}
	return KeptBy(uses), nil
}

// Overlaps reports whether the manifest of r can name a segment of its partition.
func (r Range) Overlaps(s tiers.RemoteSegment) bool {
	return s.Gen == r.Gen && s.Base < r.To && (s.End == 0 || r.From < s.End)
}

// MayName reports whether a key is that of a manifest which can name a segment of its partition.
func MayName(key string, s tiers.RemoteSegment) bool {
	r, ok := parseKey(key)
	return ok && r.Overlaps(s)
}

// listIfAny is list that spares a topic without a document the listing.
func (b *Bin) listIfAny(ctx context.Context, id tiers.TopicID, prefix string) ([]Range, Topic, error) {
	if b == nil {
		return nil, Topic{}, nil
	}
	t, err := b.Topic(ctx, id)
	if err != nil || t.ID.IsZero() {
		return nil, t, err
	}
	ranges, err := b.list(ctx, prefix)
	return ranges, t, err
}

func (b *Bin) unexpired(ctx context.Context, id tiers.PartitionID) ([]Range, error) {
	ranges, t, err := b.listIfAny(ctx, id.Topic, PartitionPrefix(id))
	if len(ranges) == 0 {
		return nil, err
	}
	return slices.DeleteFunc(ranges, b.View(t).Expired), err
}

// Keeps implements partition.Keeper (TRASH-5).
func (b *Bin) Keeps(ctx context.Context, id tiers.PartitionID, gen tiers.HistoryGen) (bool, error) {
	ranges, err := b.unexpired(ctx, id)
	return slices.ContainsFunc(ranges, func(r Range) bool { return r.Gen == gen && r.Cause != Restoring }), err
}
