package simulation

// Requests that reach a node other than the partition's leader or the controller.

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/batch"
)

func TestRequestsReportAnOfflinePartitionOfAnotherNode(t *testing.T) {
	twoNodes(t, noUploadOnStop, func(w *world, a, b *machine) {
		p := w.twoBatches(a)
		w.stopNodes(a)
		a.resizeSegment(shortenings["short"])
		w.startNodes(a)
		w.await("a leader", func() bool { return checked(b.admin().Cluster(w.ctx))(w).Leaderless == 0 })
		_, err := b.admin().Switch(w.ctx, "events", admin.Switch{Action: admin.SwitchStart, DryRun: true})
		w.rejected(err, "partition 0 is offline")
		w.rejected(b.configure(p, settings{"diskless.enable": "true"}), "partition 0 is offline")
		w.rejected(b.configure(p, settings{"strandline.legal.hold": "true"}), "partition 0 is offline")
	})
}

// The user may be missing because another node deleted it and failed to write a snapshot.
func TestUserChangeRetriedOnAnotherNodeIsPublished(t *testing.T) {
	twoNodes(t, nil, func(w *world, _, b *machine) {
		snapshots := func() int {
			var state struct {
				Done int `json:"snapshots_done"`
			}
			w.must(json.Unmarshal(checked(w.database.Load().ReadCluster(w.ctx))(w).Body, &state))
			return state.Done
		}
		before := snapshots()
		err := b.admin().DeleteUser(w.ctx, "ana")
		written := snapshots() - before
		w.require(err != nil && written > 0, "the retry returned %v after %d snapshots", err, written)
	})
}

// pipeline writes batches through a.via. After the first, it sends all before it reads a response.
func (a *application) pipeline(batches [][]batch.Record) {
	a.write(batches[0]...)
	conn := a.conns[a.via.id]
	for _, records := range batches[1:] {
		checked(conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, a.nextBatch(records...), 1)))(a.w)
	}
	for range batches[1:] {
		const header = 5 // the correlation ID, and no tags
		resp := kmsg.ProduceResponse{Version: 9}
		a.w.must(resp.ReadFrom(checked(exchange(conn, requestTimeout, nil))(a.w)[header:]))
		a.w.must(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	}
}

// switchTopic switches a topic to object-first, and waits until the switch is done.
func (w *world) switchTopic(api *admin.Client) {
	checked(api.Switch(w.ctx, "t", admin.Switch{Action: admin.SwitchStart}))(w)
	w.retry("the switch", func() error {
		status, err := api.SwitchStatus(w.ctx, "t")
		if err == nil && !status.Done {
			err = fmt.Errorf("the status is %+v", status)
		}
		return err
	})
}

func TestAnyNodeServesObjectFirst(t *testing.T) {
	threeNodes(t, nil, func(w *world, a, b, c *machine) {
		p, values := w.createOn("t", nil, a, b), numbered("v", 400)
		w.writeValues(p, values[:100]...)
		w.switchTopic(c.admin())
		consumer := w.connect(p).through(c)
		consumer.maxWait = 30 * time.Second
		var got []string
		for _, m := range []*machine{a, b, c} { // the leader, a follower, and a node without a replica
			end := int(m.id+1) * 100
			var reading sync.WaitGroup
			reading.Go(func() { got = append(got, valuesIn(consumer.read(int64(len(got)), end-len(got)))...) })
			w.connect(p).through(m).pipeline(slices.Collect(slices.Chunk(unkeyed(values[end-100:end]), 20)))
			w.equal(w.connect(p).through(m).offset(latest), end)
			reading.Wait()
			w.equal(got, values[:end])
		}
		w.must(c.configure(p, settings{"max.message.bytes": "1000"}))
		_, err := w.produceOn(c, p, acksAll, string(make([]byte, 2000)))
		w.equal(err, kerr.MessageTooLarge)
		w.stopNodes(a)
		w.wantValues(p, values...)
	})
}

// The partitions are idle after the commit, so no later write propagates the last stable offset.
func TestEveryNodeServesTheLastStableOffsetOfAnIdlePartition(t *testing.T) {
	twoNodes(t, nil, func(w *world, a, b *machine) {
		partitions := w.createAssigned("events", settings{"diskless.enable": "true"}, []*machine{a}, []*machine{b})
		pr := w.patientProducer()
		for _, commit := range []bool{false, true} {
			pr.begin(commit, partitions...)
			w.retry("EndTxn", func() error { return pr.end(commit) })
		}
		for _, m := range []*machine{a, b} {
			for _, p := range partitions {
				req := fetchRequest(p, 0)
				req.IsolationLevel = 1
				w.retry("the committed record", func() error {
					got := &ask[*kmsg.FetchResponse](m, req).Topics[0].Partitions[0]
					options := kgo.ProcessFetchPartitionOpts{IsolationLevel: kgo.ReadCommitted()}
					read, next := kgo.ProcessFetchPartition(options, got, kgo.DefaultDecompressor(), nil)
					w.require(len(read.Records) == 0 || read.Records[0].Offset == 2,
						"%s exposes the aborted record of %s", m.name, p)
					if got.LastStableOffset != 4 || next != 4 || len(read.Records) != 1 {
						return fmt.Errorf("%s returns %+v", m.name, got)
					}
					return nil
				})
			}
		}
	})
}
