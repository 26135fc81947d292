package control_test

import (
	"encoding/binary"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestSealIsJournaledAfterTheDowngradeGuard(t *testing.T) {
	const guard = "cluster/change/00000000000000000001-9999999999"
	store := model.New(model.Options{Now: clock})
	n := begin(t, memory.New(), store)
	n.bucket.Add(memory.Fault{Key: guard, Times: 2, Err: remote.ErrDenied}) // a classic topic does not write it
	topic, err := store.SwitchTopic(t.Context(), n.session, n.create(t, "t").ID, func(t *control.Topic) error {
		p := &t.Partitions[1]
		p.Epoch, p.Seal = 4, seal.State{Phase: seal.Phase2, Offset: 100, Epoch: 3, Lineage: tiers.Lineage{{}, {Epoch: 2, Start: 80}}, Lost: []seal.Range{{From: 5, End: 9}}}
		return nil
	})
	if err != nil || n.Publish(t.Context(), topic.Rev) == nil || n.Snapshot(t.Context()) == nil {
		t.Fatal("the seal was written without the guard:", err)
	}
	n.publish(t, topic.Rev)
	for range 5 {
		if rep := n.same(t); rep.Newest != 1 || len(n.bucket.Keys(guard)) != 1 {
			t.Fatalf("%+v, guard %q", rep, n.bucket.Keys(guard))
		}
		n.snapshot(t)
	}
}

func TestNewerFormatIsFatal(t *testing.T) {
	for _, prefix := range []string{"cluster/snapshot/", "cluster/change/", "cluster/claim"} {
		for _, at := range []int{4, 10} { // the major version, and a flag that must be understood
			n := begin(t, memory.New(), model.New(model.Options{Now: clock}))
			n.snapshot(t)
			n.create(t, "t")
			keys := n.bucket.Keys(prefix)
			raw, _ := n.bucket.Bytes(keys[len(keys)-1])
			raw[at]++
			binary.BigEndian.PutUint32(raw[24:], remote.CRC32C(raw[:24]))
			n.bucket.Put(t.Context(), keys[len(keys)-1], remote.BytesBody(raw), remote.PutOptions{})
			if _, _, err := control.ReadJournal(t.Context(), n.bucket); tiers.KindOf(err) != tiers.UnsupportedVersion {
				t.Errorf("%s, byte %d: %v", prefix, at, err)
			}
		}
	}
}
