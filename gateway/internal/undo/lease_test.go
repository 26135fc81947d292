package undo

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

// A controller of release 0.6.0 drops the renewals, and gives up the restore by the time of its record.
func TestRestoreKeepsItsFirstDeadlineOnceARenewalIsDropped(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		snapshot, dropped time.Duration
		deadline          time.Duration // for the creation of the topic; 0 if the restore fails
	}{
		"renewed":                    {20*time.Minute + time.Second, never, 25*time.Minute + time.Second},
		"dropped, in time":           {200 * time.Second, 90 * time.Second, maxBegin},
		"dropped, too slow":          {20 * time.Minute, 90 * time.Second, 0},
		"dropped after the deadline": {20 * time.Minute, 610 * time.Second, 0},
		"dropped just before":        {630 * time.Second, 610 * time.Second, maxBegin},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				ctx, id, began := t.Context(), tiers.TopicID{1}, time.Now()
				store := model.New(model.Options{})
				session, err := store.OpenSession(ctx, 1)
				if err != nil {
					t.Fatal(err)
				}
				bin := trash.New(trash.Options{Documents: control.DocumentWriter{Store: store, Session: session}, Now: time.Now})
				bin.Attach(trash.Host{Snapshot: func(ctx context.Context) error {
					pause.For(ctx, c.snapshot)
					return ctx.Err()
				}})
				record := func() {
					err := bin.Edit(ctx, id, func(doc *trash.Topic) {
						doc.Format, doc.ID, doc.Revision, doc.Restores = 1, id, 1, []trash.Restore{{At: 1}}
					})
					if err != nil {
						t.Error(err)
					}
				}
				record()
				defer time.AfterFunc(c.dropped, record).Stop()

				s, first := &Service{o: Options{Bin: bin}, deps: bin.Options()}, began.Add(maxBegin)
				deadline, err := s.publish(ctx, &lease{id: id, at: 1, first: first, until: first})
				refused := err != nil && strings.Contains(err.Error(), "a node runs an earlier release")
				if c.deadline == 0 && !refused || c.deadline != 0 && (err != nil || deadline.Sub(began) != c.deadline) {
					t.Errorf("the deadline is after %s: %v", deadline.Sub(began), err)
				}
			})
		})
	}
}
