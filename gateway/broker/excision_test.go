package broker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

func TestNodeAppliesOneExcisionAtATime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		if _, err := r.store.OpenSession(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		r.change = func(o *Options) {
			online := func(id tiers.NodeID) bool { return id == 1 }
			o.Peers, o.Mesh = true, mesh.New(mesh.Options{Self: 1, Online: online, Timeout: time.Second, Log: r.log})
		}
		n, compact := r.start(), "compact"
		topic, err := n.CreateTopic(t.Context(), CreateTopic{
			Name: "table", Partitions: -1, Replication: -1, Assignment: map[int32][]tiers.NodeID{0: {2, 1}, 1: {2, 1}},
			Configs: map[string]*string{"cleanup.policy": &compact, "remote.storage.enable": new("false")},
		})
		if err != nil {
			t.Fatal(err)
		}
		n.Settle(t.Context())
		// send returns when the request has ended or is blocked.
		send := func(ctx context.Context, index int32, step partition.ErasureStep) <-chan error {
			done := make(chan error, 1)
			req := partition.ErasureRequest{
				Partition: tiers.PartitionID{Topic: topic.ID, Index: index}, Epoch: topic.Partitions[index].Epoch,
				Step: step, Number: 1, End: 1,
			}
			go func() {
				_, err := n.o.Cleaner.Erase(ctx, 1, req)
				done <- err
			}()
			synctest.Wait()
			return done
		}

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		first := send(ctx, 0, partition.ErasurePrepare) // waits for offset 0, which never arrives
		second := send(t.Context(), 1, partition.ErasureFinish)
		query := send(t.Context(), 1, partition.ErasureQuery)
		if len(first) != 0 || len(second) != 0 || len(query) != 1 {
			t.Fatalf("responses to the first step: %d, the second: %d, the query: %d; want only the query's", len(first), len(second), len(query))
		}
		cancel()
		wantKind(t, "the canceled step", <-first, tiers.TimedOut)
		for _, done := range []<-chan error{query, second} {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	})
}
