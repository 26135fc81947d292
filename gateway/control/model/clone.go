package model

import (
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// Clone returns an independent copy of the database, like a backup of it.
func (s *Store) Clone() *Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	topics := map[tiers.TopicID]control.Topic{}
	for id, t := range s.topics {
		topics[id] = t.Clone()
	}
	return &Store{database: &database{
		o: s.o, cluster: s.cluster, rev: s.rev, floor: s.floor, producer: s.producer, epoch: s.epoch,
		begun: s.begun, ended: s.ended, level: s.level, slots: s.slots, secret: s.secret, record: s.record,

		topics: topics, nodes: maps.Clone(s.nodes), segments: maps.Clone(s.segments), offsets: maps.Clone(s.offsets),
		groups: maps.Clone(s.groups), users: maps.Clone(s.users), changes: slices.Clone(s.changes),
		wal: walIndex{s.wal.base, s.wal.checkpoint, slices.Clone(s.wal.entries)},

		documents: maps.Clone(s.documents), documentVersion: s.documentVersion,
		transactions: maps.Clone(s.transactions), drains: maps.Clone(s.drains),
	}}
}
