package undo

// Run ends a restore whose topic is overdue, in case the node that began it has failed. The topic must not be created
// after that, but it has to follow a snapshot, which can take any time. So the node renews the restore meanwhile.

import (
	"context"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
)

const renewEvery = time.Minute

// lease is the right to create the topic of a restore.
type lease struct {
	id    tiers.TopicID
	at    int64
	first time.Time // its end without a renewal
	until time.Time
}

func (l *lease) renewed() bool { return l.until.After(l.first) }

// publish waits until the bucket has a restore, and returns the deadline for the creation of its topic.
func (s *Service) publish(ctx context.Context, l *lease) (time.Time, error) {
	var publishing sync.WaitGroup
	defer publishing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	published := make(chan error, 1)
	publishing.Go(func() { published <- s.o.Bin.Publish(ctx, l.id) })
	for renewing := true; time.Now().Before(l.until); {
		select {
		case err := <-published:
			if err == nil && l.renewed() {
				_, err = s.renew(ctx, l)
			}
			return l.until, err
		case <-time.After(min(renewEvery, time.Until(l.until))):
		}
		if renewing {
			held, err := s.renew(ctx, l)
			renewing = held || err != nil
		}
	}
	return l.until, tiers.E(tiers.TimedOut, opRestore, "", "nothing was restored, because the metadata snapshot "+
		"took more than %s, and the control database is unavailable or a node runs an earlier release", maxBegin)
}

// renew extends a lease. Releases up to 0.6.0 ignore a renewal, and drop it whenever they write the document, as their
// controller does after each attempt. The first deadline then applies again.
func (s *Service) renew(ctx context.Context, l *lease) (held bool, _ error) {
	ctx, cancel := context.WithDeadline(ctx, l.until)
	defer cancel()
	until, now := time.Now().Add(maxBegin), s.deps.Clock.Later(s.deps.Now()).UnixMilli()
	err := s.o.Bin.Edit(ctx, l.id, func(t *trash.Topic) {
		r := t.Restore(l.at)
		held = r != nil && r.Ended == 0 && (r.Renewed != 0 || !l.renewed())
		if held {
			r.Renewed = now
		}
	})
	if err != nil {
		return false, err
	}
	l.until = l.first
	if held {
		l.until = until
	}
	return held, nil
}
