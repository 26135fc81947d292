// Package model is an in-memory control database. It is the reference that other engines are
// compared with, and replaces them in tests.
//
// One mutex makes every operation atomic. Arguments and results are copied.
package model

import (
	"context"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/notify"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Options configure a Store. The zero value is valid.
type Options struct {
	Now  func() time.Time // nil: time.Now
	Rand io.Reader        // source of ids; nil uses crypto/rand
}

// Store is an in-memory [control.Store].
type Store struct {
	*database
	around func(ctx context.Context, op string, apply func() error) error // set by Through
}

// database is the state that a Store shares with the results of Through.
type database struct {
	o Options

	mu       sync.Mutex
	closed   bool
	cluster  string
	rev      control.Rev
	floor    control.Rev // changes up to it were trimmed
	producer int64
	epoch    tiers.LeaderEpoch // initial leader epoch of new partitions
	begun    int64             // number of snapshots started
	ended    int64             // last snapshot known to be in the bucket
	level    format.Level
	nodes    map[tiers.NodeID]control.NodeInfo
	topics   map[tiers.TopicID]control.Topic
	segments map[tiers.SegmentID]tiers.RemoteSegment
	offsets  map[offsetKey]control.OffsetCommit
	groups   map[string]control.Group
	slots    control.Slots
	users    map[string]control.User
	secret   []byte
	record   control.ClusterRecord
	watchers notify.Signal
	wal      walIndex
	changes  []control.Change // after floor, in order

	documents       map[documentKey]control.Document
	documentVersion int64

	transactions map[string][]byte // encoded rows
	drains       map[tiers.TopicID]time.Time
}

type offsetKey struct {
	group     string
	partition tiers.PartitionID
	gen       tiers.HistoryGen
}

var _ control.Store = (*Store)(nil)

// Err always returns nil.
func (*Store) Err() error { return nil }

// New returns an empty store with a cluster id.
func New(o Options) *Store {
	if o.Now == nil {
		o.Now = time.Now
	}
	id, err := control.RandomID(o.Rand)
	if err != nil {
		panic(err) // Only a test's random source can fail.
	}
	secret, err := control.RandomSecret(o.Rand)
	if err != nil {
		panic(err) // As above.
	}
	return &Store{database: &database{
		o: o, cluster: id.String(), secret: secret,
		nodes:    map[tiers.NodeID]control.NodeInfo{},
		topics:   map[tiers.TopicID]control.Topic{},
		segments: map[tiers.SegmentID]tiers.RemoteSegment{},
		offsets:  map[offsetKey]control.OffsetCommit{},
		groups:   map[string]control.Group{},
		users:    map[string]control.User{},

		documents: map[documentKey]control.Document{},

		transactions: map[string][]byte{},
		drains:       map[tiers.TopicID]time.Time{},
	}}
}

// Through returns another client of the same state, whose operations pass through around. It can
// delay an operation, fail it without calling apply, or apply it and report an error.
func (s *Store) Through(around func(ctx context.Context, op string, apply func() error) error) *Store {
	return &Store{s.database, around}
}

// do runs f atomically.
func (s *Store) do(ctx context.Context, op string, f func() error) error {
	if s.around == nil {
		return s.apply(ctx, op, f)
	}
	return s.around(ctx, op, func() error { return s.apply(ctx, op, f) })
}

func (s *Store) apply(ctx context.Context, op string, f func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return tiers.E(tiers.Closed, op, "", "the control database is closed")
	}
	if err := ctx.Err(); err != nil {
		return tiers.E(tiers.TimedOut, op, "", "the request ended before the operation could start, so nothing was changed: %w", err)
	}
	return f()
}

// Cluster returns the cluster id.
func (s *Store) Cluster(ctx context.Context) (id string, err error) {
	err = s.do(ctx, "read cluster id", func() (err error) {
		id = s.cluster
		return nil
	})
	return id, err
}

// OpenSession registers a node.
func (s *Store) OpenSession(ctx context.Context, node tiers.NodeID) (out control.Session, err error) {
	const op = "open session"
	err = s.do(ctx, op, func() (err error) {
		if node < 0 {
			return tiers.E(tiers.InvalidRequest, op, "", "node id %d is negative", node)
		}
		n := s.nodes[node]
		n.ID, n.Epoch = node, n.Epoch+1
		s.nodes[node] = n
		for _, id := range slices.SortedFunc(maps.Keys(s.topics), func(a, b tiers.TopicID) int { return slices.Compare(a[:], b[:]) }) {
			t := s.topics[id]
			for i := range t.Partitions {
				if t.Partitions[i].Leader == node {
					t.Partitions[i].Epoch++
				}
			}
			if t.Shared(node) {
				s.changed(t)
			}
		}
		out = control.Session{Node: node, Epoch: n.Epoch}
		return nil
	})
	return out, err
}

// ProducerIDs reserves a block of producer ids.
func (s *Store) ProducerIDs(ctx context.Context, ses control.Session, n int64) (first int64, err error) {
	const op = "reserve producer ids"
	err = s.do(ctx, op, func() (err error) {
		if err := s.session(op, ses); err != nil {
			return err
		}
		if err := control.CheckProducerBlock(s.producer, n); err != nil {
			return err
		}
		first = s.producer
		s.producer += n
		return nil
	})
	return first, err
}

// BeginSnapshot increments the number of snapshots started.
func (s *Store) BeginSnapshot(ctx context.Context) error {
	return s.do(ctx, "begin snapshot", func() error {
		s.begun++
		return nil
	})
}

// EndSnapshot records that a snapshot is in the bucket.
func (s *Store) EndSnapshot(ctx context.Context, n int64) error {
	return s.do(ctx, "end snapshot", func() error {
		s.ended = max(s.ended, n)
		return nil
	})
}

// LastSnapshot returns the number of the last snapshot known to be in the bucket.
func (s *Store) LastSnapshot(ctx context.Context) (n int64, err error) {
	err = s.do(ctx, "read last snapshot number", func() error {
		n = s.ended
		return nil
	})
	return n, err
}

// Dump returns the whole state.
func (s *Store) Dump(ctx context.Context) (out control.State, err error) {
	err = s.do(ctx, "dump control database", func() (err error) {
		st := control.State{
			Cluster: s.cluster, Rev: s.rev, NextProducer: s.producer, NextEpoch: s.epoch, Snapshots: s.begun,
			Topics:   slices.Collect(maps.Values(s.topics)),
			Segments: slices.Collect(maps.Values(s.segments)),
			Offsets:  slices.Collect(maps.Values(s.offsets)),
			Groups:   slices.Collect(maps.Values(s.groups)),
			Users:    slices.Collect(maps.Values(s.users)),
			Secret:   s.secret,

			Documents: slices.Collect(maps.Values(s.documents)), DocumentVersion: s.documentVersion,
		}
		out = st.Normal()
		return nil
	})
	return out, err
}

// Load fills an empty store.
func (s *Store) Load(ctx context.Context, st control.State) error {
	const op = "load control database"
	return s.do(ctx, op, func() (err error) {
		if err := st.Valid(); err != nil {
			return err
		}
		if len(s.topics)+len(s.segments) > 0 || s.rev > 0 {
			return tiers.E(tiers.Conflict, op, "", "the control database is not empty: use a new data directory or an empty database")
		}
		st = st.Normal()
		s.cluster, s.rev, s.floor = st.Cluster, st.Rev, st.Rev
		s.producer, s.epoch, s.begun = max(s.producer, st.NextProducer), st.NextEpoch, max(s.begun, st.Snapshots)
		for _, t := range st.Topics {
			s.topics[t.ID] = t
		}
		for _, r := range st.Segments {
			s.segments[r.ID] = r
		}
		for _, c := range st.Offsets {
			s.offsets[offsetKey{c.Group, c.Partition, c.Gen}] = c
		}
		for _, g := range st.Groups {
			s.groups[g.ID] = g
		}
		for _, u := range st.Users {
			s.users[u.Name] = u
		}
		for _, d := range st.Documents {
			s.documents[documentKey{d.Kind, d.Key}] = d
		}
		s.documentVersion = max(s.documentVersion, st.DocumentVersion)
		if st.Secret != nil {
			s.secret = st.Secret
		}
		return nil
	})
}

// Surpass raises leader epochs and producer ids.
func (s *Store) Surpass(ctx context.Context, e tiers.LeaderEpoch, producer int64) error {
	return s.do(ctx, "raise leader epochs", func() error {
		s.epoch, s.producer = max(s.epoch, e), max(s.producer, producer)
		for _, t := range s.topics {
			for i := range t.Partitions {
				t.Partitions[i].Epoch = max(t.Partitions[i].Epoch, e)
			}
		}
		return nil
	})
}

// Close closes the store.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return nil
}

func (s *Store) session(op string, ses control.Session) error {
	return control.CheckSession(op, ses, s.nodes[ses.Node].Epoch)
}

// partition returns a partition's row; ok is false if it does not exist.
func (s *Store) partition(id tiers.PartitionID) (control.Partition, bool) {
	t := s.topics[id.Topic]
	if id.Index < 0 || int(id.Index) >= len(t.Partitions) {
		return control.Partition{}, false
	}
	return t.Partitions[id.Index], true
}

// fence validates f against the stored partition and returns that partition.
func (s *Store) fence(op string, f partition.Fence) (control.Partition, error) {
	row, ok := s.partition(f.Partition)
	return row, control.CheckFence(op, f, row, ok, s.nodes[row.Leader].Epoch)
}
