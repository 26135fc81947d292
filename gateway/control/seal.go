package control

import (
	"context"
	"slices"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
)

// DisklessEnable is the topic setting that makes new partitions object-first.
const DisklessEnable = "diskless.enable"

// SealStore is the optional capability of a Store that object-first topics need. Such a Store keeps
// Partition.Seal and creates partitions through Topic.Grow. controltest.RunSeal is its conformance
// suite.
type SealStore interface {
	// SwitchTopic applies edit to the current topic in one transaction, as one change. edit may
	// change the configs, and each partition's seal state, leader, leader epoch, in-sync replicas
	// and log start. It may run more than once. If it lowers a seal, committed offsets above the
	// new seal are clamped to it.
	SwitchTopic(ctx context.Context, s Session, id tiers.TopicID, edit func(*Topic) error) (Topic, error)

	// AppendWAL, ReadWAL and CheckpointWAL implement wal.Store, fenced by the session.
	AppendWAL(ctx context.Context, s Session, seq int64, entry []byte) error
	ReadWAL(ctx context.Context, after int64) (checkpoint []byte, entries [][]byte, err error)
	CheckpointWAL(ctx context.Context, s Session, seq int64, checkpoint []byte) error
}

// Grow adds partitions from NewPartitions to the topic and returns them as added. They are
// object-first if the topic is.
func (t *Topic) Grow(more []Partition) []Partition {
	first := len(t.Partitions)
	for _, p := range more {
		if t.Configs[DisklessEnable] == "true" {
			p.Seal = seal.State{Phase: seal.Native, Epoch: p.Epoch}
		}
		t.Partitions = append(t.Partitions, p)
	}
	return t.Partitions[first:]
}

// Switch applies one of the transitions of package seal to the partition.
func (p *Partition) Switch(transition func(*seal.Partition) error) error {
	s := seal.Partition{State: p.Seal, LeaderEpoch: p.Epoch, Start: p.LogStart}
	err := transition(&s)
	p.Seal, p.Epoch, p.LogStart = s.State, s.LeaderEpoch, s.Start
	return err
}

// Edit applies the edit of a SealStore.SwitchTopic call and validates the result. It returns the
// partitions whose seal moved down.
func (t *Topic) Edit(edit func(*Topic) error) (resealed []Partition, err error) {
	before := t.Clone()
	if err := edit(t); err != nil {
		return nil, err
	}
	if err := t.valid(t.Rev); err != nil {
		return nil, tiers.E(tiers.InvalidRequest, "switch topic", t.Name, "%w", err)
	}
	for i, p := range before.Partitions {
		if t.Partitions[i].Seal.Offset < p.Seal.Offset {
			resealed = append(resealed, t.Partitions[i])
		}
	}
	return resealed, nil
}

// UsesSeal reports whether any partition is object-first or being switched.
func (t Topic) UsesSeal() bool {
	return slices.ContainsFunc(t.Partitions, func(p Partition) bool { return p.Seal.Phase != seal.Classic })
}

// sealDoc is the stored form of a seal state. Classic partitions have none.
type sealDoc struct {
	Phase   seal.Phase        `json:"phase"`
	Offset  tiers.Offset      `json:"offset"`
	Epoch   tiers.LeaderEpoch `json:"epoch"`
	Lineage [][2]int64        `json:"lineage,omitempty"` // epoch, start
	Lost    [][2]tiers.Offset `json:"lost,omitempty"`    // from, end
}

func sealDocOf(s seal.State) *sealDoc {
	if s.Phase == seal.Classic {
		return nil
	}
	d := &sealDoc{Phase: s.Phase, Offset: s.Offset, Epoch: s.Epoch}
	for _, e := range s.Lineage {
		d.Lineage = append(d.Lineage, [2]int64{int64(e.Epoch), int64(e.Start)})
	}
	for _, r := range s.Lost {
		d.Lost = append(d.Lost, [2]tiers.Offset{r.From, r.End})
	}
	return d
}

func (d *sealDoc) state() seal.State {
	if d == nil {
		return seal.State{}
	}
	s := seal.State{Phase: d.Phase, Offset: d.Offset, Epoch: d.Epoch}
	for _, e := range d.Lineage {
		s.Lineage = append(s.Lineage, tiers.EpochStart{Epoch: tiers.LeaderEpoch(e[0]), Start: tiers.Offset(e[1])})
	}
	for _, r := range d.Lost {
		s.Lost = append(s.Lost, seal.Range{From: r[0], End: r[1]})
	}
	return s
}
