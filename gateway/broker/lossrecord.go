package broker

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/acceptedloss"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/local"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

// lossRecord implements partition.LossRecord and partition.ContinuationRecord. The partitions that open together
// share one read.
type lossRecord struct {
	documents control.DocumentWriter
	topics    func() *Catalog // includes the deleted ones

	changes atomic.Int64 // counts the leader epochs that this node has seen begin
	turn    pause.Turn   // its holder owns the fields below
	readAt  int64        // the value of changes before known was read
	known   lossDocument
}

type lossDocument struct {
	body                       []byte
	losses                     []acceptedloss.Loss
	continuations, resumptions map[acceptedloss.History][]acceptedloss.Continuation
}

// outdate makes the next lookup read the document.
func (r *lossRecord) outdate() { r.changes.Add(1) }

func (r *lossRecord) AcceptedLosses(ctx context.Context, id partition.Identity) ([]partition.AcceptedLoss, error) {
	known, err := r.read(ctx)
	var out []partition.AcceptedLoss
	for _, l := range known.losses {
		if l.Of(id.ID, id.Gen) {
			out = append(out, partition.AcceptedLoss{
				Offsets: local.Range{From: l.From, To: l.End}, Epoch: l.Epoch, SetAside: l.SetAside,
			})
		}
	}
	return out, err
}

// read returns the entries of every partition, which the caller must not change.
func (r *lossRecord) read(ctx context.Context) (none lossDocument, _ error) {
	needed := r.changes.Load()
	if r.turn.Take(ctx) != nil {
		return none, tiers.E(tiers.TimedOut, "", "", "%w", context.Cause(ctx))
	}
	defer r.turn.Release()
	if r.readAt < needed {
		at := r.changes.Load()
		d, err := r.documents.Store.Document(ctx, acceptedloss.Kind, "")
		if err != nil {
			return none, err
		}
		if err := r.known.update(d.Body); err != nil {
			return none, err
		}
		r.readAt = at
	}
	return r.known, nil
}

// update decodes a body if it has changed. Every leader epoch reads it, and a rebuild adds an entry for each partition.
func (known *lossDocument) update(body []byte) error {
	if bytes.Equal(body, known.body) {
		return nil
	}
	d, err := acceptedloss.Decode(body)
	if err != nil {
		return err
	}
	*known = lossDocument{body, d.Losses, acceptedloss.ByHistory(d.Continuations), acceptedloss.ByHistory(d.Resumptions)}
	return nil
}

func (r *lossRecord) RecordLosses(ctx context.Context, id partition.Identity, lost []partition.AcceptedLoss) error {
	if len(lost) == 0 {
		return nil
	}
	added := make([]acceptedloss.Loss, len(lost))
	for i, a := range lost {
		added[i] = acceptedloss.Loss{
			Topic: id.ID.Topic, Partition: id.ID.Index, Gen: id.Gen, From: a.Offsets.From, End: a.Offsets.To,
			Epoch: a.Epoch, Accepted: id.Epoch, SetAside: a.SetAside,
		}
	}
	defer r.outdate()
	return r.documents.Update(ctx, acceptedloss.Kind, "", func(body []byte) ([]byte, error) {
		return acceptedloss.Add(body, added, r.expired)
	})
}

// expired reports whether a trim or a purge has removed the offsets of l. A topic that is missing from this
// node's catalog may only be newer than it, so its entries stay.
func (r *lossRecord) expired(l acceptedloss.Loss) bool {
	t, ok := r.topics().TopicByID(l.Topic)
	if !ok || l.Partition < 0 || int(l.Partition) >= len(t.Partitions) {
		return false
	}
	p := t.Partitions[l.Partition]
	return p.Gen > l.Gen || p.Gen == l.Gen && p.LogStart >= l.End
}

// announceLosses copies the losses that were accepted from a leader epoch on to the bucket. In a cluster it also begins
// a new epoch, because replicas drop such records when they take their roles. That reaches one that runs, but could not
// be asked for them.
func (b *Broker) announceLosses(ctx context.Context, tp tiers.TopicPartition, since tiers.LeaderEpoch) error {
	s, err := b.host.slotOf(tp)
	if err != nil || b.host.losses == nil {
		return err
	}
	id := s.identity
	b.host.losses.outdate()
	known, err := b.host.losses.read(ctx)
	accepted := func(l acceptedloss.Loss) bool { return l.Of(id.ID, id.Gen) && l.Accepted >= since }
	continued := func(c acceptedloss.Continuation) bool { return c.Epoch == id.Epoch }
	recorded := slices.ContainsFunc(known.losses, accepted) ||
		slices.ContainsFunc(known.continuations[historyOf(id)], continued)
	if err == nil && !recorded {
		return nil
	}
	if err == nil && b.o.Cluster != nil {
		err = b.o.Cluster.RenewEpoch(ctx, id.ID, id.Epoch)
	}
	if err != nil {
		return tiers.E(tiers.Other, opAcceptLoss, tp.String(),
			"the other replicas may not know of the loss yet; repeat this command: %w", err)
	}
	if err := b.Snapshot(ctx); err != nil { // an outage of the bucket must not keep a partition unreadable
		b.o.Log.Warn("failed to copy an accepted loss to the bucket; the next snapshot will", "err", err)
	}
	if b.o.Cluster == nil {
		return nil
	}
	return b.AwaitLeader(ctx, tp, id.Epoch)
}
