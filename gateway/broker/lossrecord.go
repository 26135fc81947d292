package broker

// A cluster keeps the ranges whose loss was accepted in one document, so that replicas which were stopped at
// the time drop those records too (docs/internals/format/control-plane.md).

import (
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
)

const (
	lossesKind   = "accepted-losses"
	lossesFormat = 1
)

type lossesDocument struct {
	Format int          `json:"format"`
	Losses []storedLoss `json:"losses"`
}

type storedLoss struct {
	Topic     tiers.TopicID     `json:"topic"`
	Partition int32             `json:"partition"`
	Gen       tiers.HistoryGen  `json:"gen"`
	From      tiers.Offset      `json:"from"`
	End       tiers.Offset      `json:"end"`
	Epoch     tiers.LeaderEpoch `json:"leader_epoch"` // of the records
	Accepted  tiers.LeaderEpoch `json:"accepted_in"`
}

func (l storedLoss) of(id partition.Identity) bool {
	return l.Topic == id.ID.Topic && l.Partition == id.ID.Index && l.Gen == id.Gen
}

func decodeLosses(body []byte) ([]storedLoss, error) {
	if len(body) == 0 {
		return nil, nil
	}
	var d lossesDocument
	if err := json.Unmarshal(body, &d); err != nil {
		return nil, tiers.E(tiers.StorageFailed, "", "", "the document %q is corrupt: %w", lossesKind, err)
	}
	if d.Format != lossesFormat {
		return nil, tiers.E(tiers.UnsupportedVersion, "", "", "the document %q has format %d: upgrade this node",
			lossesKind, d.Format)
	}
	return d.Losses, nil
}

// lossRecord implements partition.LossRecord. The partitions that open together share one read.
type lossRecord struct {
	documents control.DocumentWriter
	topics    func() *Catalog // includes the deleted ones

	changes atomic.Int64  // counts the leader epochs that this node has seen begin
	turn    chan struct{} // one token, whose holder owns the fields below
	readAt  int64         // the value of changes before losses was read
	losses  []storedLoss
}

// outdate makes the next lookup read the document.
func (r *lossRecord) outdate() { r.changes.Add(1) }

func (r *lossRecord) AcceptedLosses(ctx context.Context, id partition.Identity) ([]partition.AcceptedLoss, error) {
	losses, err := r.all(ctx)
	var out []partition.AcceptedLoss
	for _, l := range losses {
		if l.of(id) {
			out = append(out, partition.AcceptedLoss{Offsets: local.Range{From: l.From, To: l.End}, Epoch: l.Epoch})
		}
	}
	return out, err
}

// all returns the losses of every partition, which the caller must not change.
func (r *lossRecord) all(ctx context.Context) ([]storedLoss, error) {
	needed := r.changes.Load()
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return nil, tiers.E(tiers.TimedOut, "", "", "%w", context.Cause(ctx))
	}
	if r.readAt < needed {
		at := r.changes.Load()
		d, err := r.documents.Store.Document(ctx, lossesKind, "")
		if err != nil {
			return nil, err
		}
		losses, err := decodeLosses(d.Body)
		if err != nil {
			return nil, err
		}
		r.losses, r.readAt = losses, at
	}
	return r.losses, nil
}

func (r *lossRecord) RecordLosses(ctx context.Context, id partition.Identity, lost []partition.AcceptedLoss) error {
	if len(lost) == 0 {
		return nil
	}
	defer r.outdate()
	return r.documents.Update(ctx, lossesKind, "", func(body []byte) ([]byte, error) {
		losses, err := decodeLosses(body)
		if err != nil {
			return nil, err
		}
		losses = slices.DeleteFunc(losses, r.expired)
		for _, a := range lost {
			l := storedLoss{id.ID.Topic, id.ID.Index, id.Gen, a.Offsets.From, a.Offsets.To, a.Epoch, id.Epoch}
			if !slices.Contains(losses, l) {
				losses = append(losses, l)
			}
		}
		return json.Marshal(lossesDocument{lossesFormat, losses})
	})
}

// expired reports whether a trim or a purge has removed the offsets of l. A topic that is missing from this
// node's catalog may only be newer than it, so its entries stay.
func (r *lossRecord) expired(l storedLoss) bool {
	t, ok := r.topics().TopicByID(l.Topic)
	if !ok || l.Partition < 0 || int(l.Partition) >= len(t.Partitions) {
		return false
	}
	p := t.Partitions[l.Partition]
	return p.Gen > l.Gen || p.Gen == l.Gen && p.LogStart >= l.End
}

// announceLosses begins a new leader epoch if the current one has accepted a loss, because replicas drop such
// records when they take their roles. That also reaches one that runs, but could not be asked for them.
func (b *Broker) announceLosses(ctx context.Context, tp tiers.TopicPartition) error {
	s, err := b.host.slotOf(tp)
	if err != nil || b.host.losses == nil {
		return err
	}
	id := s.identity
	b.host.losses.outdate()
	losses, err := b.host.losses.all(ctx)
	if err == nil && !slices.ContainsFunc(losses, func(l storedLoss) bool { return l.of(id) && l.Accepted == id.Epoch }) {
		return nil
	}
	if err == nil {
		err = b.o.Cluster.RenewEpoch(ctx, id.ID, id.Epoch)
	}
	if err != nil {
		return tiers.E(tiers.Other, opAcceptLoss, tp.String(),
			"the other replicas may not know of the loss yet; repeat this command: %w", err)
	}
	if err := b.Snapshot(ctx); err != nil { // an outage of the bucket must not keep a partition unreadable
		b.o.Log.Warn("failed to copy an accepted loss to the bucket; the next snapshot will", "err", err)
	}
	return b.AwaitLeader(ctx, tp, id.Epoch)
}
