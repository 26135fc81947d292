package gateway

// A change of a user, an ACL, a quota or a suspension reaches the bucket with a snapshot, for which its request waits.
// If the request ends first, the change can be in effect all the same, and a rebuild would revert it. The node then
// writes that snapshot by itself.

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/notify"
	"github.com/strandline-io/strandline/tiers/pause"
)

// lateSnapshots is the state of those snapshots. The zero value is ready.
type lateSnapshots struct {
	due       atomic.Bool
	requested notify.Signal
}

func (l *lateSnapshots) request() {
	l.due.Store(true)
	l.requested.Broadcast()
}

// publishedDocuments returns a writer whose changes reach the bucket. It may be made before the broker opens.
func (n *Node) publishedDocuments(store control.DocumentStore) control.DocumentWriter {
	return control.DocumentWriter{
		Store: store, Session: n.session, PublishLater: n.late.request,
		Publish: func(ctx context.Context) error { return n.broker.Snapshot(ctx) },
	}
}

// writeLateSnapshots serves the requests until ctx ends. A snapshot includes the abandoned writes that PostgreSQL is
// still committing, because it begins with a write, which waits for them.
func (n *Node) writeLateSnapshots(ctx context.Context) {
	for ctx.Err() == nil {
		requested := n.late.requested.Next()
		if n.late.due.Swap(false) {
			for retry := pause.Doubling(time.Second, time.Minute); n.broker.Snapshot(ctx) != nil; {
				if !retry.Wait(ctx) {
					return
				}
			}
		}
		select {
		case <-requested:
		case <-ctx.Done():
		}
	}
}
