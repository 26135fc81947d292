package control

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// ClusterStore is the optional capability of a Store that several nodes share.
// controltest.RunCluster is its conformance suite.
type ClusterStore interface {
	// ReadCluster returns the cluster record. Neither it nor SwapCluster waits for other operations,
	// because lease renewals depend on them.
	ReadCluster(ctx context.Context) (ClusterRecord, error)
	// SwapCluster replaces the body of old unless the record has changed since it was read. After
	// an error the outcome is unknown. With notify, it signals Changed on every node.
	SwapCluster(ctx context.Context, old ClusterRecord, body []byte, notify bool) (swapped bool, err error)
	// EditReplicas calls edit with the body of the cluster record and the listed topics that exist,
	// or with all topics if ids is nil. In the same transaction, it stores the changes that edit
	// makes to the fields that Partition.SameLeadership compares. edit may run more than once.
	// The result is the last revision. If edit also raises Partition.Gen, the stores of this module save that
	// partition's whole row, with the effects of Purge.
	EditReplicas(ctx context.Context, s Session, ids []tiers.TopicID, edit func(cluster []byte, topics []Topic) error) (Rev, error)
	// Changed returns a channel that is closed after the next change of a topic or of the cluster
	// record. Notifications can be lost, so callers must also poll.
	Changed() <-chan struct{}
}

// EpochSkipper is the optional capability of a ClusterStore that can lose commits.
type EpochSkipper interface {
	// SkipEpochs is SwapCluster with notify. In the same transaction, it applies the function SkipEpochs to all topics,
	// adds gap to ClusterRecord.SkippedEpochs, and sets ClusterRecord.SkippedAt to old.Now.
	SkipEpochs(ctx context.Context, old ClusterRecord, body []byte, gap tiers.LeaderEpoch) (swapped bool, err error)
}

const (
	// epochsPerSecond is more than a partition has elections, except in a short burst.
	epochsPerSecond = 5
	// maxUnaccounted keeps a wrong clock from using up the epochs.
	maxUnaccounted = 365 * 24 * time.Hour
	// maxSkippedEpoch leaves half of all leader epochs to elections.
	maxSkippedEpoch = 1 << 30
)

// EpochsIn returns how many leader epochs a lost history of some length can have assigned. The result is proportional
// to the length, so that it also covers the gaps which that history has added for periods of its own.
func EpochsIn(unaccounted time.Duration) tiers.LeaderEpoch {
	limited := min(max(unaccounted, 0), maxUnaccounted)
	return tiers.LeaderEpoch(limited / (time.Second / epochsPerSecond)) //nolint:gosec // limited above
}

// SkipEpoch returns the leader epoch that follows a gap after e.
func SkipEpoch(e, gap tiers.LeaderEpoch) tiers.LeaderEpoch {
	return e + min(gap, max(maxSkippedEpoch-e, 0))
}

// SkipEpochs adds gap to the leader epochs of topics, and returns State.NextEpoch, given its current value next.
func SkipEpochs(topics []Topic, next, gap tiers.LeaderEpoch) tiers.LeaderEpoch {
	for _, t := range topics {
		for i, p := range t.Partitions {
			t.Partitions[i].Epoch = SkipEpoch(p.Epoch, gap)
		}
	}
	return SkipEpoch(next, gap)
}

// ClusterRecord is the shared record of node leases and controller state, as of one moment.
type ClusterRecord struct {
	Version int64
	Body    []byte // opaque to the store; empty in a new database

	Rev Rev       // revision of the last topic change
	Now time.Time // by the database's clock, which decides when a lease expires
	// Incarnation changes whenever the database may have lost commits: at a restart, a failover or
	// a restore. It is empty for a store that cannot lose any.
	Incarnation string

	// SkippedEpochs is the sum of the gaps of an EpochSkipper, and SkippedAt the time of the last one, if any. They are
	// not in Body, because an earlier release drops the fields that it does not know.
	SkippedEpochs int64
	SkippedAt     time.Time
}

// Placement is the controller's state of a partition. It is zero on a single node.
type Placement struct {
	// Original and Target are the replicas before and after a reassignment. While it is in
	// progress, Partition.Replicas holds both.
	Original []tiers.NodeID `json:"original,omitempty"`
	Target   []tiers.NodeID `json:"target,omitempty"`
	// DiskLost means that the last in-sync replica returned without its data. The partition is
	// offline until an unclean election.
	DiskLost bool `json:"disk_lost,omitempty"`
	// Rebuilt means that the leader and the in-sync replicas were restored from the bucket or an older
	// database, which may have missed elections. The partition is offline until the replicas' logs have been compared.
	Rebuilt bool `json:"rebuilt,omitempty"`
	// Eligible lists the replicas that are out of sync but have every committed record (KIP-966). It
	// changes only with the leader epoch.
	Eligible []tiers.NodeID `json:"eligible,omitempty"`
}

// Leaderless reports whether Partition.Leader must not serve, even if it is online.
func (p Placement) Leaderless() bool { return p.DiskLost || p.Rebuilt }

// IsZero reports whether p holds no state.
func (p Placement) IsZero() bool { return len(p.Target)+len(p.Eligible) == 0 && !p.Leaderless() }

// Adding returns how many of p's replicas a reassignment is adding.
func (p Partition) Adding() int {
	if len(p.Placement.Target) == 0 {
		return 0
	}
	return max(len(p.Replicas)-len(p.Placement.Original), 0)
}

// ReplicationFactor returns how many replicas p has once any reassignment has finished.
func (p Partition) ReplicationFactor() int {
	return cmp.Or(len(p.Placement.Target), len(p.Replicas), 1)
}

// SameLeadership reports whether p and q have the same leader, leader epoch, replicas, in-sync
// replicas and placement.
func (p Partition) SameLeadership(q Partition) bool {
	return p.Leader == q.Leader && p.Epoch == q.Epoch && slices.Equal(p.Replicas, q.Replicas) && slices.Equal(p.InSync, q.InSync) &&
		slices.Equal(p.Placement.Eligible, q.Placement.Eligible) &&
		slices.Equal(p.Placement.Target, q.Placement.Target) && p.Placement.DiskLost == q.Placement.DiskLost && p.Placement.Rebuilt == q.Placement.Rebuilt
}

// EditReplicas applies the edit of a ClusterStore.EditReplicas call to copies of topics, and
// validates the result. It then calls save for each topic with the partitions that changed.
func EditReplicas(topics []Topic, edit func([]Topic) error, save func(Topic, []Partition) error) error {
	edited := make([]Topic, len(topics))
	for i, t := range topics {
		edited[i] = t.Clone()
	}
	if err := edit(edited); err != nil {
		return err
	}
	for _, t := range edited {
		if err := t.valid(t.Rev); err != nil {
			return tiers.E(tiers.InvalidRequest, "edit replicas", t.Name, "%w", err)
		}
	}
	for i, t := range edited {
		changed := slices.DeleteFunc(slices.Clone(t.Partitions), func(p Partition) bool { return p.SameLeadership(topics[i].Partitions[p.Index]) })
		if len(changed) > 0 {
			if err := save(t, changed); err != nil {
				return err
			}
		}
	}
	return nil
}

// ErrTopicChanged is wrapped by the Conflict error for a topic that is newer than Session.AsOf.
var ErrTopicChanged = errors.New("another node changed the topic concurrently: try again")

// CheckAsOf returns an error if t changed after the revision that s validated its request against.
func CheckAsOf(op string, s Session, t Topic) error {
	if s.AsOf != 0 && t.Rev > s.AsOf {
		return tiers.E(tiers.Conflict, op, t.Name, "%w", ErrTopicChanged)
	}
	return nil
}

// ResumeJournal returns a journal that continues a generation of the claim, in which the changes up
// to published are already in the bucket. Successive controllers of a cluster share a generation.
// They publish the same store, so a late write of a former controller is harmless.
func ResumeJournal(b remote.Bucket, s Store, generation int64, published Rev, log hclog.Logger) *Journal {
	j := newJournal(b, s, generation, log)
	j.shared = true
	j.guarded.Store(published > 0) // a cluster writes the guard when it takes the claim
	j.published.Store(int64(published))
	return j
}

// EncodeSnapshot returns st in the format of a snapshot object, which omits group members. A
// snapshot that is too large for one object is returned as its head followed by its parts.
func EncodeSnapshot(st State) ([]byte, error) { return encodeSnapshot(st) }

// DecodeSnapshot verifies and decodes the result of EncodeSnapshot.
func DecodeSnapshot(raw []byte) (State, error) { return decodeSnapshot(raw) }
