package trash

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// View is a topic's document together with the present, which decides what has expired.
type View struct {
	Topic // with the live topic's settings

	Before  map[string]string // the settings at the latest removal
	Live    *control.Topic    // nil if it was deleted
	Pending *Range            // the deletion, while its records are being uploaded

	Held      bool // see Bin.held
	Suspended bool
	Grace     time.Duration
	Now       time.Time

	stored []control.Partition // has the log starts, which the catalog does not follow
}

// View returns the view of a document.
func (b *Bin) View(t Topic) *View {
	v, catalog := &View{Topic: t, Before: t.Configs, Suspended: b.host.Suspended(), Now: b.Now()}, b.host.Catalog()
	if row, ok := catalog.TopicByID(t.ID); ok {
		v.describe(row)
		if row.Deleted() {
			v.Pending = pendingRange(row)
		} else {
			v.Live = &row
		}
	}
	v.Held, v.Grace = b.held(v.Name, v.Configs), b.grace(v.Configs)
	return v
}

// held reports whether the trash of a topic is on legal hold. A deleted topic is held through a later one of its
// name, or through the node's default.
func (b *Bin) held(name string, configs map[string]string) bool {
	if named, ok := b.host.Catalog().Topic(name); ok {
		return b.holds(named.Configs)
	}
	return b.holdsByDefault(configs)
}

func (b *Bin) holdsByDefault(configs map[string]string) bool { return b.holds(nil) && b.holds(configs) }

func (b *Bin) holds(configs map[string]string) bool {
	return b.o.Settings.Config(configs).Retention.LegalHold
}

// Views returns the views of all documents. Unlike View, it reads the log starts, which Restorable needs.
func (b *Bin) Views(ctx context.Context) (views []*View, _ error) {
	documents, err := b.Topics(ctx)
	if err != nil || len(documents) == 0 {
		return nil, err
	}
	topics, err := b.o.Store.Topics(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range documents {
		v := b.View(t)
		b.applyStored(v, topics)
		views = append(views, v)
	}
	return views, nil
}

// ReadHold adds a legal hold that is stored, but not in the bucket and the catalog yet.
func (b *Bin) ReadHold(ctx context.Context, v *View) error {
	topics, err := b.o.Store.Topics(ctx)
	b.applyStored(v, topics)
	return err
}

// applyStored adds the topics of the control database, which can be ahead of the catalog. It returns the view's own
// topic among them, or nil.
func (b *Bin) applyStored(v *View, topics []control.Topic) *control.Topic {
	i := slices.IndexFunc(topics, func(t control.Topic) bool { return t.Name == v.Name })
	if i < 0 {
		v.Held = v.Held || b.holdsByDefault(v.Configs)
		return nil
	}
	v.Held = v.Held || b.holds(topics[i].Configs)
	if topics[i].ID != v.ID {
		return nil
	}
	v.stored = topics[i].Partitions
	return &topics[i]
}

// purging reports whether the control database and the catalog differ in the history of a partition.
func (v *View) purging() bool {
	for i, p := range v.stored {
		if v.Live != nil && i < len(v.Live.Partitions) && v.Live.Partitions[i].Gen != p.Gen {
			return true
		}
	}
	return false
}

// logStart returns the log start of a range's history, or 0 if it is unknown.
func (v *View) logStart(r Range) tiers.Offset {
	if i := int(r.Partition.Index); i < len(v.stored) && v.stored[i].Gen == r.Gen {
		return v.stored[i].LogStart
	}
	return 0
}

// RemovedEnd returns where a restorable range of the current history ends. The log start may not have reached
// r.To, because a manifest is written before its removal takes effect.
func (v *View) RemovedEnd(r Range) tiers.Offset { return min(r.To, v.logStart(r)) }

// Deadline returns when a removal can no longer be undone, unless the trash is held.
func (v *View) Deadline(r Range) time.Time {
	if r.Cause == Policy {
		return time.UnixMilli(r.At + v.Grace.Milliseconds())
	}
	return time.UnixMilli(r.At + r.KeepMs)
}

// Expired applies TRASH-3.
func (v *View) Expired(r Range) bool {
	if r.Cause == Restoring {
		restore := v.Restore(r.At)
		return restore == nil && r.At <= v.Last || restore != nil && restore.Ended != 0
	}
	return v.emptied(r) || !v.Held && !v.Suspended && !v.Now.Before(v.Deadline(r))
}

// Current reports whether a range belongs to a history that clients see.
func (v *View) Current(r Range) bool {
	i := int(r.Partition.Index)
	return v.Live != nil && (i >= len(v.Live.Partitions) || v.Live.Partitions[i].Gen <= r.Gen)
}

// Restorable reports whether a range has not expired, and its removal has taken effect.
func (v *View) Restorable(r Range) bool {
	switch {
	case r.Cause == Restoring || v.Expired(r) || r.Partition.Index >= v.Partitions:
		return false
	case r.Cause == Deleted:
		return v.Live == nil
	}
	return !v.Current(r) || r.Cause != Purged && r.From < v.logStart(r)
}
