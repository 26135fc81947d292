package cluster

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// silentStore loses all notifications.
type silentStore struct{ *model.Store }

func (silentStore) Changed() <-chan struct{} { return nil }

func TestNodeIsAbleToServeOnceItIsOnline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, err := Join(t.Context(), Options{
			Node: 1, Store: silentStore{model.New(model.Options{})}, Bucket: memory.New(), Log: hclog.NewNullLogger(), Lease: time.Minute, SnapshotEvery: time.Hour,
		}, Disk{ID: "disk", Adopt: func([]control.Topic, bool) error { return nil }})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		m.lease.grant.Store(&grant{}) // the first renewal may have run before the node was registered
		m.Applied(m.View())
		if err := errors.Join(m.Serve(t.Context(), control.NodeInfo{}), m.Err(), m.Leave(t.Context())); err != nil {
			t.Error(err)
		}
	})
}
