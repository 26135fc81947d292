// Package repairs carries the repair of a partition between nodes: from the sweep to the leader, and
// from the replica that repairs to the disks of the others.
package repairs

import (
	"context"
	"errors"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/gateway/internal/stall"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// maxSilence is how long a replica may send nothing of a page.
	maxSilence = time.Minute
	// A request is repeated during an election or a start, or while the partition is being verified.
	attempts   = 5
	retryAfter = time.Second
)

var errStarting = errors.New("that node is starting; try again, or stop it if it does not get ready")

// Node is the part of the broker that repairs need.
type Node interface {
	ReplicaByID(topic tiers.TopicID, index int32) (*partition.Owner, error)
	LeaderOf(tiers.TopicPartition) tiers.NodeID
	Format() *format.Gate
	Mesh() *mesh.Mesh
}

// Service sends the requests of this node, and serves those of the others.
type Service struct {
	node  Node
	runs  func(tiers.NodeID) bool
	read  mesh.Method[readRequest, partition.DiskPage]
	check mesh.Method[checkRequest, partition.Checked]
}

type readRequest struct {
	Partition tiers.PartitionID
	Gen       tiers.HistoryGen
	Offsets   local.Range
}

type checkRequest struct {
	Partition tiers.PartitionID
	partition.Suspects
}

// New registers the methods of a node. runs reports whether another one runs, even if it is still starting.
func New(n Node, runs func(tiers.NodeID) bool) *Service {
	s := &Service{node: n, runs: runs}
	s.read = mesh.Register(n.Mesh(), "repair.read-disk", s.serveRead)
	s.check = mesh.Register(n.Mesh(), "repair.check", s.serveCheck)
	return s
}

// ReadReplica implements partition.Deps.ReadReplica. A replica that is offline answers with an empty page, so
// that stopping its node always lets an operator accept a loss. The page is marked as Withheld while that node runs.
func (s *Service) ReadReplica(
	ctx context.Context, node tiers.NodeID, id partition.Identity, want local.Range,
) (partition.DiskPage, error) {
	supported := s.node.Format().Check(format.ReplicaRepair) == nil
	if !supported || s.node.Mesh().IsLocal(node) {
		return partition.DiskPage{Withheld: !supported && s.runs(node)}, nil
	}
	ctx, cancel := stall.After(ctx, maxSilence)
	defer cancel()
	request := readRequest{id.ID, id.Gen, want}
	var starting bool // or just started, because this node learns of that a moment late
	isTransient := func(err error) bool {
		offline := tiers.KindOf(err) == tiers.NotLeader
		starting = starting || offline && s.runs(node)
		return offline && starting || tiers.KindOf(err) == tiers.Conflict
	}
	page, err := s.read.Call(ctx, node, request)
	for n := 1; isTransient(err) && n < attempts && pause.For(ctx, retryAfter); n++ {
		page, err = s.read.Call(ctx, node, request)
	}
	switch kind := tiers.KindOf(err); {
	case err == nil:
		return page, nil
	case kind == tiers.NotLeader && starting:
		err = errStarting
	case kind == tiers.NotLeader || kind == tiers.StorageFailed:
		return partition.DiskPage{Offline: true, Withheld: kind == tiers.StorageFailed}, nil
	}
	return page, tiers.E(tiers.Other, "", "", "read the replica on node %d, which may have the records: %w", node, err)
}

func (s *Service) serveRead(ctx context.Context, r readRequest) (page partition.DiskPage, err error) {
	o, err := s.node.ReplicaByID(r.Partition.Topic, r.Partition.Index)
	if err == nil && o.Identity().Gen == r.Gen {
		page, err = o.ReadDisk(ctx, r.Offsets)
	}
	if tiers.KindOf(err) == tiers.NotLeader { // the replica is opening, which the caller must not take for offline
		err = tiers.E(tiers.Conflict, "", "", "%w; try again", err)
	}
	return page, err
}

// Check makes the leader of a partition check and repair the objects that a listing lacked.
func (s *Service) Check(
	ctx context.Context, name tiers.TopicPartition, id tiers.PartitionID, suspects partition.Suspects,
) (out partition.Checked, err error) {
	for attempt := 1; ; attempt++ {
		leader := s.node.LeaderOf(name)
		if err := s.node.Format().Check(format.ReplicaRepair); err != nil && !s.node.Mesh().IsLocal(leader) {
			return out, err
		}
		got, err := s.check.Call(ctx, leader, checkRequest{id, suspects})
		out.Damaged, out.Repairs = len(out.Repairs)+got.Damaged, append(out.Repairs, got.Repairs...)
		kind := tiers.KindOf(err)
		if kind == tiers.UnknownTopicOrPartition || kind == tiers.UnknownTopicID { // deleted since the listing
			return partition.Checked{}, nil
		}
		transient := kind == tiers.NotLeader || kind == tiers.Conflict || kind == tiers.Closed
		if !transient || attempt == attempts || !pause.For(ctx, retryAfter) {
			return out, err
		}
	}
}

func (s *Service) serveCheck(ctx context.Context, r checkRequest) (partition.Checked, error) {
	o, err := s.node.ReplicaByID(r.Partition.Topic, r.Partition.Index)
	if err != nil {
		return partition.Checked{}, err
	}
	return o.CheckSuspects(ctx, r.Suspects)
}
