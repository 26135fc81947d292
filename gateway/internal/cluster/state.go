package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

// State is the decoded cluster record. A State that was shared is never modified.
type State struct {
	Format     format.Level `json:"format"`     // the cluster's format level
	Nodes      []Node       `json:"nodes"`      // sorted by ID
	Controller tiers.NodeID `json:"controller"` // while that node's lease lasts
	RollCall   time.Time    `json:"roll_call"`  // requests that the nodes renew their leases after this time
	Claim      Claim        `json:"claim"`
	PolicyLock string       `json:"policy_lock"` // the process that holds it; see LockPolicies

	Published       control.Rev `json:"published"`        // the bucket has the changes up to here
	JournalError    string      `json:"journal_error"`    // why the controller cannot publish
	SnapshotsWanted int64       `json:"snapshots_wanted"` // incremented to request a snapshot
	SnapshotsDone   int64       `json:"snapshots_done"`   // the last request that is in the bucket
	SnapshotAt      time.Time   `json:"snapshot_at"`

	Verified string `json:"verified"` // the database incarnation that is known to have lost nothing
	Halted   string `json:"halted"`   // the evidence that the database lost commits
	// EmptyDisks means that the database was rebuilt for nodes that have lost their data.
	EmptyDisks bool `json:"empty_disks"`

	Throttle Throttle `json:"throttle,omitzero"`
	// Bucket is the stale.Location that was last accepted, or empty if it is unknown.
	Bucket string `json:"bucket,omitempty"`
	// BucketSince is when the cluster last moved to a copy, whose objects have new modification times.
	BucketSince time.Time `json:"bucket_since,omitzero"`
	// Removed has the last stamp of each removed node, whose return would otherwise look like a rollback.
	Removed map[tiers.NodeID]int64 `json:"removed,omitempty"`
	// Restored is the first start after the last rollback that a node has noticed. Release 0.6.0 drops it.
	Restored time.Time `json:"restored,omitzero"`
	// AwaitedSince is a time after which no partition with Placement.Rebuilt has had a leader in its current history.
	// A rollback or a take-over sets it. Unlike Claim.Follows, it gives no permission to repeat a purge.
	AwaitedSince time.Time `json:"awaited_since,omitzero"`
	LostMoves    LostMoves `json:"lost_moves,omitzero"`

	record control.ClusterRecord
}

// Claim identifies the cluster's claim on the bucket.
type Claim struct {
	Instance   string    `json:"instance"`
	Replaces   string    `json:"replaces"`   // the only instance from which the claim may be taken
	Generation int64     `json:"generation"` // zero until the claim is taken
	Since      time.Time `json:"since"`
	// History is the compare.Claim as of the last start that has marked it. Release 0.6.0 drops it.
	History string `json:"history,omitempty"`
	// Ran is compare.Progress.Ran, by the database's clock. Release 0.6.0 drops it too.
	Ran int64 `json:"ran,omitempty"`
	// Follows has the last starts of the stores from which a recovery has rebuilt the database. While it is set, no
	// partition with Placement.Rebuilt has had a leader in its current history since. It is therefore dropped before
	// a partition with a lost disk awaits its replicas.
	Follows compare.Starts `json:"follows,omitempty"`
}

// Status is the lifecycle state of a node.
type Status string

// A node is offline until it has started, after it has stopped, and once its lease has expired.
const (
	Offline  Status = "offline"
	Online   Status = "online"
	Stopping Status = "stopping"
)

// Node is one node's entry in the cluster record.
type Node struct {
	control.NodeInfo
	Process string `json:"process"` // random ID of the running process; see Supports
	Disk    string `json:"disk"`    // random ID of its data directory
	Version string `json:"version"` // version of the program

	Stamp  int64  `json:"stamp,omitempty"`  // the data directory has at least this one; see stamper
	Bucket string `json:"bucket,omitempty"` // the stale.Location with which the process started
	// Unchecked means that the process has not checked its bucket yet, so it is no evidence for another node.
	Unchecked bool `json:"unchecked,omitempty"`

	Status  Status        `json:"status"`
	Since   time.Time     `json:"since"` // when Status last changed, or the node became fit again
	Drained bool          `json:"drained"`
	Renewed time.Time     `json:"renewed"`
	Lease   time.Duration `json:"lease_ns"` // zero once the process has stopped
	// IdleSince is the last renewal of an earlier process, as long as no later one has come online.
	IdleSince time.Time `json:"idle_since,omitzero"`
	// DiskLostSince is IdleSince as of the last start that found the node's disk lost or outdated.
	DiskLostSince time.Time `json:"disk_lost_since,omitzero"`
	// Flushed means that the node's logs were closed cleanly, and that it has not been online since.
	Flushed bool `json:"flushed,omitempty"`

	Health Health `json:"health,omitzero"` // valid while the node is online
	// Newcomer means that the node joined a cluster with topics, and has not had its share of the
	// object-first partitions yet. Release 0.2.0 drops the field, which only omits that step.
	Newcomer bool `json:"newcomer,omitempty"`

	Applied   Progress `json:"applied"`
	Confirmed string   `json:"confirmed"` // the database incarnation that has all of the process's writes
}

// Progress is how far a node has applied the changes of topics.
type Progress struct {
	Leaders control.Rev `json:"leaders"`
	Topics  control.Rev `json:"topics"`
}

func decodeState(r control.ClusterRecord) (*State, error) {
	s := &State{Format: format.Base, Controller: -1, record: r}
	if len(r.Body) == 0 {
		return s, nil
	}
	if err := json.Unmarshal(r.Body, s); err != nil {
		return nil, tiers.E(tiers.StorageFailed, "read cluster state from the control database", "", "%w", err)
	}
	if err := s.Format.Supported(); err != nil {
		return nil, tiers.E(tiers.Other, "read cluster record", "", "%w", err)
	}
	return s, nil
}

// Node returns a node's entry, or nil if the node never joined.
func (s *State) Node(id tiers.NodeID) *Node {
	for i := range s.Nodes {
		if s.Nodes[i].ID == id {
			return &s.Nodes[i]
		}
	}
	return nil
}

func (s *State) nodeIDs() (ids nodeIDs) {
	for _, n := range s.Nodes {
		ids = append(ids, n.ID)
	}
	return ids
}

// leased reports whether n holds its lease, by the database's clock.
func (s *State) leased(n *Node) bool {
	return n != nil && n.Lease > 0 && s.record.Now.Before(n.Renewed.Add(n.Lease))
}

func (s *State) setStatus(n *Node, status Status) {
	if n.Status != status {
		n.Status, n.Since = status, s.record.Now
	}
}

func (s *State) status(id tiers.NodeID) Status {
	if n := s.Node(id); n != nil {
		return n.Status
	}
	return Offline
}

func (s *State) online(id tiers.NodeID) bool { return s.status(id) == Online }

// eligible reports whether a node should receive leaderships and coordinator slots.
func (s *State) eligible(id tiers.NodeID) bool {
	return s.online(id) && !s.Node(id).Drained && !s.unfit(id)
}

// silent reports whether a node has no lease and is not yet marked as offline. After an outage of the
// database, that describes both a node that is about to reconnect and one that has died (see renew).
func (s *State) silent(id tiers.NodeID) bool { return s.status(id) != Offline && !s.leased(s.Node(id)) }

// Infos returns the nodes' addresses. An offline node has no address for clients.
func (s *State) Infos() []control.NodeInfo {
	out := make([]control.NodeInfo, len(s.Nodes))
	for i, n := range s.Nodes {
		if out[i] = n.NodeInfo; n.Status == Offline {
			out[i].Kafka, out[i].Listeners = "", ""
		}
	}
	return out
}

// update applies edit to the current record, and repeats that if another node wrote first. It
// returns the result, and writes nothing if edit changes nothing.
func update(ctx context.Context, store control.ClusterStore, edit func(*State) error) (*State, error) {
	for attempt := 1; ; attempt++ {
		record, err := store.ReadCluster(ctx)
		if err != nil {
			return nil, err
		}
		s, err := decodeState(record)
		if err != nil {
			return nil, err
		}
		before := s.withoutRenewals()
		if err := edit(s); err != nil {
			return nil, err
		}
		body, err := json.Marshal(s)
		if err != nil || bytes.Equal(body, record.Body) {
			return s, err
		}
		if swapped, err := store.SwapCluster(ctx, record, body, !reflect.DeepEqual(before, s.withoutRenewals())); err != nil || swapped {
			return s, err
		}
		pause.For(ctx, rand.N(time.Duration(min(attempt, 20))*time.Millisecond)) //nolint:gosec // only spreads the retries
	}
}

// withoutRenewals returns a copy of the part of s whose changes are worth a notification.
func (s *State) withoutRenewals() State {
	out := *s
	out.Nodes, out.Claim.Ran = slices.Clone(s.Nodes), 0
	for i := range out.Nodes {
		out.Nodes[i].Stamp = 0
		if out.Nodes[i].Renewed.After(s.RollCall) {
			out.Nodes[i].Renewed = time.Time{}
		}
	}
	return out
}
