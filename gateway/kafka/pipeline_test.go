package kafka

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/partition"
)

type fakePending struct {
	result  partition.AppendResult
	flushed chan struct{}
}

func (l *fakeLog) StartAppend(ctx context.Context, r partition.AppendRequest) (pendingAppend, error) {
	result, err := l.Append(ctx, r)
	return fakePending{result, l.flushed}, err
}

func (p fakePending) Wait(ctx context.Context) (partition.AppendResult, error) {
	if p.flushed == nil {
		return p.result, nil
	}
	select {
	case <-p.flushed:
		return p.result, nil
	case <-ctx.Done():
		return partition.AppendResult{}, ctx.Err()
	}
}

// pipelineRig has a topic "slow", whose appends wait for a flush, and a topic "fast".
type pipelineRig struct {
	*rig
	slow, fast *fakeLog
}

func testPipeline(t *testing.T, lim Limits, test func(pipelineRig)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, lim)
		r.node.create(t, "slow", 1)
		r.node.create(t, "fast", 1)
		p := pipelineRig{r, r.node.log(t, "slow", 0), r.node.log(t, "fast", 0)}
		p.slow.flushed = make(chan struct{})
		defer func() {
			r.stop()
			r.balanced()
			if !r.srv.pipelined.TryAcquire(r.srv.lim.pipelineBytes()) {
				t.Error("pipeline memory was not released")
			}
		}()
		test(p)
	})
}

func (r pipelineRig) request(topic string, size int) *kmsg.ProduceRequest {
	req := produceOf(-1, topic, 0, makeBatch(r.t, 1, size))
	req.TimeoutMillis = 60_000
	return req
}

// flood sends n copies of a request on a new connection, until the server stops reading.
func (r pipelineRig) flood(req kmsg.Request, n int32) *client {
	c := r.pipe()
	go func() {
		for i := range n {
			_, _ = c.nc.Write(frameOf(req, i+1))
		}
	}()
	synctest.Wait()
	return c
}

func (r pipelineRig) wantStarted(log *fakeLog, want int) {
	r.t.Helper()
	synctest.Wait()
	if got := int(log.View().LogEnd); got != want {
		r.t.Errorf("%d appends started, want %d", got, want)
	}
}

func (r pipelineRig) wantResponse(c *client, corr int32, code int16, offset int32) {
	r.t.Helper()
	p := c.receive(r.request("", 1), corr).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	if p.ErrorCode != code || p.BaseOffset != int64(offset) {
		r.t.Errorf("request %d: code %d, offset %d, want %d and %d", corr, p.ErrorCode, p.BaseOffset, code, offset)
	}
}

func TestPipelinedRequestsShareAFlush(t *testing.T) {
	testPipeline(t, Limits{}, func(r pipelineRig) {
		c := r.flood(r.request("slow", 10), maxPipelined+20)
		r.wantStarted(r.slow, maxPipelined)
		close(r.slow.flushed)
		for i := range int32(maxPipelined + 20) {
			r.wantResponse(c, i+1, 0, i)
		}
	})
}

func TestPipelineMemoryIsBounded(t *testing.T) {
	// The budget is 512 KiB: eight of these requests, and two per connection. The first
	// request of a connection is not charged.
	testPipeline(t, Limits{InFlightRequestBytes: 1 << 20, MaxRequestBytes: 1 << 20}, func(r pipelineRig) {
		var clients []*client
		for _, total := range []int{3, 6, 9, 12, 13, 14} {
			clients = append(clients, r.flood(r.request("slow", 55<<10), 10))
			r.wantStarted(r.slow, total)
		}
		close(r.slow.flushed)
		for _, c := range clients {
			for i := range int32(10) {
				c.receive(r.request("", 1), i+1)
			}
		}
		r.wantStarted(r.slow, 60)
	})
}

func TestPipelineRespondsInOrder(t *testing.T) {
	testPipeline(t, Limits{}, func(r pipelineRig) {
		c := r.pipe()
		for _, topic := range []string{"slow", "fast"} {
			c.send(r.request(topic, 100<<10))
		}
		r.wantStarted(r.fast, 1)
		r.wantResponse(c, 1, codeTimedOut, -1)
		r.wantResponse(c, 2, 0, 0)
		c.send(r.request("slow", 1))
		c.send(r.request("unknown", 1))
		r.wantResponse(c, 3, codeTimedOut, -1)
		r.wantResponse(c, 4, codeUnknownPartition, -1)
	})
}

func TestPipelineDrainsBeforeOtherRequests(t *testing.T) {
	testPipeline(t, Limits{}, func(r pipelineRig) {
		c, remove := r.pipe(), &kmsg.DeleteTopicsRequest{TopicNames: []string{"slow"}}
		c.send(r.request("slow", 1))
		c.send(remove)
		c.send(r.request("fast", 1))
		r.wantStarted(r.fast, 0)
		if _, ok := r.node.Topic("slow"); !ok {
			r.t.Error("DeleteTopics overtook a Produce")
		}
		close(r.slow.flushed)
		r.wantResponse(c, 1, 0, 0)
		c.receive(remove, 2)
		r.wantResponse(c, 3, 0, 0)
	})
}

func TestPipelineRespondsBeforeClosing(t *testing.T) {
	for name, end := range map[string]func(pipelineRig, *client){
		"shutdown":      func(r pipelineRig, _ *client) { go r.srv.Shutdown(context.Background()) },
		"invalid frame": func(_ pipelineRig, c *client) { c.nc.Write([]byte{0, 0, 0, 1}) },
		"acks=0 error":  func(r pipelineRig, c *client) { c.send(produceOf(0, "unknown", 0, makeBatch(r.t, 1, 1))) },
	} {
		t.Run(name, func(t *testing.T) {
			testPipeline(t, Limits{}, func(r pipelineRig) {
				c := r.flood(r.request("slow", 1), 5)
				end(r, c)
				synctest.Wait()
				close(r.slow.flushed)
				for i := range int32(5) {
					r.wantResponse(c, i+1, 0, i)
				}
				c.closed()
			})
		})
	}
}

func TestPipelineReleasesMemoryAfterDisconnect(t *testing.T) {
	testPipeline(t, Limits{}, func(r pipelineRig) {
		r.flood(r.request("slow", 100<<10), 5).nc.Close()
		r.wantStarted(r.slow, 5)
	})
}

func TestPipelinedConnectionIsNotIdle(t *testing.T) {
	testPipeline(t, Limits{IdleTimeout: time.Second}, func(r pipelineRig) {
		c := r.pipe()
		c.send(r.request("slow", 1))
		time.Sleep(10 * time.Second)
		close(r.slow.flushed)
		r.wantResponse(c, 1, 0, 0)
		r.wantResponse(c, c.send(r.request("slow", 1)), 0, 1)
		c.closed()
	})
}

// After a timeout, the log may still write the batch.
func TestTheBufferOfAFailedAppendIsNotReused(t *testing.T) {
	testPipeline(t, Limits{}, func(r pipelineRig) {
		for round := range 20 { // the race detector makes a pool drop a quarter of its buffers
			r.wantResponse(r.flood(r.request("slow", 20<<10), 1), 1, codeTimedOut, -1)
			kept := r.slow.appended[round].Batch
			want := slices.Clone(kept)
			r.wantResponse(r.flood(r.request("fast", 21<<10), 1), 1, codeNone, int32(round))
			if !slices.Equal(kept, want) {
				t.Fatal("another request overwrote the batch")
			}
		}
	})
}
