package broker

import (
	"errors"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// copiesMayFail is how long uploads may fail before a health warning. Brief throttling and restarts
// are normal.
const copiesMayFail = 2 * time.Minute

// Health describes the state of a node.
type Health struct {
	Fenced     error     // set once the claim is lost; nothing is served
	Publishing error     // why the last change of topics, or a snapshot, is not in the bucket yet
	ClaimAt    time.Time // when the claim was last verified; zero without a bucket
	Unclaimed  error     // set after several reads of the claim have failed
	SnapshotAt time.Time // time of the last snapshot in the bucket; zero if unknown
	Opening    int       // partitions that are still opening
	Partitions int       // replicas on this node
	Offline    []string  // partitions that could not be opened or have failed, with the reason

	OfflineAt []tiers.TopicPartition // the partition of each element of Offline

	Disk     local.Room
	DiskDown error     // why the disk is offline with all of its partitions
	DiskGone bool      // the data directory is missing, so nothing is served
	Full     error     // why the disk is full and the partitions are read-only
	Silent   time.Time // when the disk stopped responding; zero if it responds

	Aside          []AsideLog
	RevertedPurges []string // the partitions of those logs whose purged records have returned

	Control   error // why the control database is unusable until a restart
	HasBucket bool
	Bucket    error        // result of the last periodic bucket check
	Stalled   int          // partitions whose uploads keep failing
	StalledBy *CopiesFail  // the one that has failed for the longest
	Held      int          // partitions where a future timestamp delays retention
	HeldBy    []Held       // the first few of those partitions
	Gone      int          // partitions where an uploaded segment was found missing in the last day
	GoneBy    *Gone        // the most recent of those partitions
	OnHold    int          // partitions where nothing expires because their policy fails
	OnHoldBy  []OnHold     // the first few of those partitions
	Sweeping  error        // why the last sweep was not complete
	Swept     *SweepReport // the last sweep, or nil if none has run

	Clock string // how the node's clock disagrees with the store's, or ""

	WAL           error // why appends to object-first topics are waiting
	Consolidation error // one partition's failure to consolidate or prune its WAL

	ConsolidationAt tiers.TopicPartition // that partition

	Uncompacted   int   // partitions whose last compaction pass failed
	UncompactedBy error // the failure of one of them

	UncompactedAt tiers.TopicPartition // that partition
	Overdue       int                  // partitions whose rules or compaction policy have missed their deadline
	OverdueAt     tiers.TopicPartition // one of them
}

// CopiesFail is a partition whose uploads fail.
type CopiesFail struct {
	Partition string
	partition.CopyTrouble
}

// missingWarning is how long a missing segment causes a warning. The cause may recur after the local copy
// is evicted.
const missingWarning = 24 * time.Hour

// Gone is a partition where an uploaded segment was found missing.
type Gone struct {
	Partition string
	partition.Gone
}

// heldNamed is the maximum number of held partitions that Health lists.
const heldNamed = 10

// Held is a partition that keeps more than retention.ms because of a record that is
// dated in the future.
type Held struct {
	Partition string
	partition.Future
}

// OnHold is a partition whose retention policy fails.
type OnHold struct {
	Partition string
	partition.Hold
}

// Health checks the node and each of its replicas.
func (b *Broker) Health() Health {
	bucket := b.guard.Status()
	h := Health{Offline: []string{}, SnapshotAt: bucket.SnapshotAt, HasBucket: b.o.Cache != nil, Fenced: b.guard.Fenced()}
	h.ClaimAt, h.Unclaimed, h.Bucket, h.Publishing = bucket.ClaimAt, bucket.Unclaimed, bucket.Bucket, bucket.Unreadable
	h.Disk, h.DiskDown = b.o.Disk.Room(), b.o.Disk.Failed()
	h.DiskGone, h.Full, h.Control = errors.Is(h.DiskDown, local.ErrGone), h.Disk.Full, b.o.Store.Err()
	for _, l := range b.AsideLogs() {
		t, _ := b.Catalog().TopicByID(l.Partition.Topic)
		l.Topic = t.Name
		h.Aside = append(h.Aside, l)
	}
	h.RevertedPurges = b.revertedPurges(h.Aside)
	h.Swept, h.Sweeping = b.gc.Swept(), b.gc.Failing()
	if e := b.updates.publishing.Load(); e != nil {
		h.Publishing = e
	}
	if b.wal != nil && h.Fenced == nil {
		if topics, _ := b.wal.Usage(); len(topics) > 0 { // nothing else waits for the WAL
			h.WAL = b.wal.Err()
		}
	}
	now := b.o.Now()
	h.Clock = b.o.Clock.Warning()
	h.Silent = b.host.silentSince(now)
	for _, s := range b.Catalog().slots() {
		if _, live := b.Catalog().TopicByID(s.identity.ID.Topic); live && b.has(s.identity) {
			h.see(s, now)
		}
	}
	if m := b.o.Cluster; m != nil {
		s := m.State()
		if h.SnapshotAt = s.SnapshotAt; s.JournalError != "" {
			h.Publishing = fmt.Errorf("the controller, node %d, cannot back up metadata changes to the bucket: %s", s.Controller, s.JournalError)
		}
	}
	return h
}

// see adds the state of one partition.
func (h *Health) see(s *slot, now time.Time) {
	h.Partitions++
	st := s.state.Load()
	switch {
	case st.offline:
		h.Offline = append(h.Offline, st.err.Error())
		h.OfflineAt = append(h.OfflineAt, s.identity.Name)
		return
	case st.owner == nil:
		h.Opening++
		return
	}
	v, name := st.owner.View(), s.identity.Name.String()
	switch cause := tiers.KindOf(errors.Unwrap(v.Err)); {
	case v.Err == nil || h.Fenced != nil:
	case cause == tiers.FencedLeaderEpoch || cause == tiers.HistoryChanged: // its successor is about to open
		h.Opening++
	default:
		h.Offline = append(h.Offline, name+": "+v.Err.Error())
		h.OfflineAt = append(h.OfflineAt, s.identity.Name)
	}
	if v.WAL.Err != nil {
		h.Consolidation = tiers.E(tiers.Other, "move WAL records into segments of", name, "%w", v.WAL.Err)
		h.ConsolidationAt = s.identity.Name
	}
	if v.CompactionErr != nil {
		h.Uncompacted++
		h.UncompactedBy = fmt.Errorf("%s: %w", name, v.CompactionErr)
		h.UncompactedAt = s.identity.Name
	}
	if !v.PolicyDue.IsZero() && !now.Before(v.PolicyDue) {
		h.Overdue++
		h.OverdueAt = s.identity.Name
	}
	if f := v.Held; f != nil {
		h.Held++
		if len(h.HeldBy) < heldNamed {
			h.HeldBy = append(h.HeldBy, Held{name, *f})
		}
	}
	if g := v.Gone; g != nil && now.Sub(g.At) < missingWarning {
		h.Gone++
		if h.GoneBy == nil || g.At.After(h.GoneBy.At) {
			h.GoneBy = &Gone{name, *g}
		}
	}
	if p := v.Hold; p != nil && v.Err == nil {
		h.OnHold++
		if len(h.OnHoldBy) < heldNamed {
			h.OnHoldBy = append(h.OnHoldBy, OnHold{name, *p})
		}
	}
	if c := v.Copying; c != nil && v.Err == nil && now.Sub(c.Since) >= copiesMayFail {
		h.Stalled++
		if h.StalledBy == nil || c.Since.Before(h.StalledBy.Since) {
			h.StalledBy = &CopiesFail{name, *c}
		}
	}
}

// ReadOnly returns an error while the disk is too full for appends.
func (b *Broker) ReadOnly() error { return b.o.Disk.Full() }

// BucketReason classifies the bucket's failure in one word. It is empty if there is none.
func (h Health) BucketReason() string {
	if h.Bucket == nil {
		return ""
	}
	for _, r := range []struct {
		err  error
		word string
	}{
		{remote.ErrDenied, "denied"},
		{remote.ErrNoBucket, "no-bucket"},
		{remote.ErrThrottled, "throttled"},
		{remote.ErrUnavailable, "unavailable"},
	} {
		if errors.Is(h.Bucket, r.err) {
			return r.word
		}
	}
	return "other"
}

// Damage is an unreadable range of a partition.
type Damage struct {
	Partition tiers.TopicPartition
	partition.Damage
}

// Damage lists the known unreadable ranges of all open partitions.
func (b *Broker) Damage() []Damage { return b.damage((*partition.Owner).Damage) }

// RepairableDamage is Damage without the partitions that await an election.
func (b *Broker) RepairableDamage() []Damage { return b.damage(repairable) }

func (b *Broker) damage(of func(*partition.Owner) []partition.Damage) (out []Damage) {
	for _, o := range b.host.owners() {
		for _, d := range of(o) {
			out = append(out, Damage{o.Identity().Name, d})
		}
	}
	return out
}

// repairable is empty while a replica awaits an election. Only a leader can repair a range, and after a recovery
// the replicas' disks often have it, so the advice would begin with the wrong cause and end with a needless loss.
func repairable(o *partition.Owner) []partition.Damage {
	if o.Identity().Leader == noLeader {
		return nil
	}
	return o.Damage()
}
