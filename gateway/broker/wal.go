package broker

import (
	"cmp"
	"context"
	"maps"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/wal"
)

// walStore is the control plane as the WAL of one session uses it.
type walStore struct {
	store   control.SealStore
	session control.Session
}

func (s walStore) Append(ctx context.Context, seq int64, entry []byte) error {
	return s.store.AppendWAL(ctx, s.session, seq, entry)
}

func (s walStore) Read(ctx context.Context, seq int64) ([]byte, [][]byte, error) {
	return s.store.ReadWAL(ctx, seq)
}

func (s walStore) Checkpoint(ctx context.Context, seq int64, checkpoint []byte) error {
	return s.store.CheckpointWAL(ctx, s.session, seq, checkpoint)
}

// openWAL opens the WAL if the node can host object-first partitions.
func (b *Broker) openWAL(ctx context.Context) (err error) {
	if b.o.Seals == nil || b.o.Cache == nil || b.o.Claim == nil {
		return nil
	}
	o := wal.Options{
		Config: b.o.WAL, Bucket: b.o.Cache.Bucket(), Store: walStore{b.o.Seals, b.o.Session}, Generation: b.o.Generation,
		Log: b.o.Log.Named("wal"), Registerer: b.o.Registerer,
	}
	// Unlike checkClaim, this never waits behind another read, and it works while the broker closes.
	o.CheckClaim = func(ctx context.Context) error {
		err := b.o.Claim.Check(ctx)
		if tiers.KindOf(err) == tiers.StaleFence {
			b.Fence(err)
		}
		return cmp.Or(b.lost("check claim", ""), err)
	}
	if b.o.Peers {
		o.PollEvery = b.o.WatchEvery
	}
	if m := b.o.Cluster; m != nil {
		o.CleansUp = m.IsController
	}
	b.wal, err = wal.Open(ctx, o)
	return err
}

func (b *Broker) closeWAL(ctx context.Context) error {
	if b.wal == nil {
		return nil
	}
	if err := b.wal.Close(ctx); err != nil && b.fenced.Load() == nil {
		return tiers.E(tiers.Other, "publish the last WAL commits", "", "%w", err)
	}
	return nil
}

// dropDeletedTopics releases the WAL records of deleted topics.
func (b *Broker) dropDeletedTopics(ctx context.Context) error {
	topics, _ := b.wal.Usage()
	exists := func(id tiers.TopicID, _ int64) bool { return b.Catalog().byID[id] != nil }
	if maps.DeleteFunc(topics, exists); len(topics) == 0 {
		return nil
	}
	// Another node may have just created the topic. A catalog read after the WAL would have it.
	if err := b.Refresh(ctx); err != nil {
		return err
	}
	maps.DeleteFunc(topics, exists)
	for id := range topics {
		if err := b.wal.DropTopic(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// walObjects sweeps the WAL objects that were never committed, under the same conditions as segments.
func (w *sweeper) walObjects(ctx context.Context) error {
	if w.b.wal == nil {
		return nil
	}
	uncommitted, listed, err := w.b.wal.Uncommitted(ctx)
	if err != nil {
		return w.unlisted(remote.WALPrefix, err)
	}
	w.rep.Objects += int64(listed)
	var orphans []string
	for _, o := range uncommitted {
		switch {
		case o.Modified.IsZero() || !o.Modified.Before(w.oldest):
			w.rep.Young++
		case o.Modified.Before(w.since) && !w.rep.All:
			w.rep.Unknown.add(o)
		default:
			w.rep.Orphans.add(o)
			orphans = append(orphans, o.Key)
		}
	}
	return w.delete(ctx, orphans)
}
