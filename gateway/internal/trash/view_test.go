package trash

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// oneTopic is a Catalog that changes only when a test assigns to it.
type oneTopic struct{ row control.Topic }

func (c *oneTopic) Topics() []control.Topic                 { return []control.Topic{c.row} }
func (c *oneTopic) Topic(name string) (control.Topic, bool) { return c.row, name == c.row.Name }

func (c *oneTopic) TopicByID(id tiers.TopicID) (control.Topic, bool) { return c.row, id == c.row.ID }

func TestErasureWaitsUntilTheCatalogHasAPurge(t *testing.T) {
	r, ctx := newFenceRig(t), t.Context()
	session, err := r.o.Store.OpenSession(ctx, 2)
	if err != nil {
		t.Fatal(err)
	}
	created, err := r.o.Store.CreateTopic(ctx, session, control.NewTopic{Name: "t", Partitions: 1})
	if err != nil {
		t.Fatal(err)
	}
	catalog := &oneTopic{created}
	r.host.Catalog = func() Catalog { return catalog }
	purged, err := r.o.Store.Purge(ctx, session, created.ID, map[int32]tiers.HistoryGen{0: created.Partitions[0].Gen + 1})
	if err != nil {
		t.Fatal(err)
	}
	like := Topic{ID: created.ID, Name: created.Name}
	if _, err := r.ViewOf(ctx, like); tiers.KindOf(err) != tiers.OffsetNotAvailable {
		t.Errorf("before the catalog has the purge: got %v, want a wait", err)
	}
	catalog.row = purged
	if _, err := r.ViewOf(ctx, like); err != nil {
		t.Errorf("once the catalog has it: %v", err)
	}
}
