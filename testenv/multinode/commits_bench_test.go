package multinode

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
)

// BenchmarkOffsetCommitLoad measures how long topic creations and elections take while twelve groups
// each commit 500 partitions without a pause, with a round trip of 3 ms to the database.
//
// Measured on two idle cores with -benchtime 1x: the groups reach 30 commits per second. They raise
// the median time to create a topic from 167 to 314 ms, and that of an election from 133 to 228 ms.
func BenchmarkOffsetCommitLoad(b *testing.B) {
	const groups, partitions, samples = 12, 500, 10
	r := newRig(b, stableLease, "STRANDLINE_CLUSTER_BALANCE_DELAY=0")
	r.start(1, 2, 3)
	r.cli("topic", "create", "wide", "-p", fmt.Sprint(partitions), "-r", "1", "--admin", r.nodes[1].Admin)
	r.create("small", [][]int32{{1, 2}})
	for _, n := range r.nodes {
		n.db.Delay(3 * time.Millisecond)
	}
	adm, created := kadm.NewClient(r.client()), 0
	measure := func(label string) {
		var creations, elections []time.Duration
		for range samples {
			created++
			began := time.Now()
			result(adm.CreateTopic(r.ctx(), 1, 3, nil, fmt.Sprint("t", created)))(r)
			creations = append(creations, time.Since(began))
			r.await("small", func(p control.Partition) bool { return len(p.InSync) == 2 })
			r.must(r.reassign(adm, "small", int32(1+created%2), int32(2-created%2)))
			began = time.Now()
			got := result(r.admin(1).Elect(r.ctx(), "small", client.Elect{}))(r).Partitions[0]
			r.equal("elected", got.Elected, true)
			elections = append(elections, time.Since(began))
		}
		for name, took := range map[string][]time.Duration{"create": creations, "elect": elections} {
			slices.Sort(took)
			b.ReportMetric(float64(took[samples/2].Milliseconds()), name+"-"+label+"-median-ms")
			b.ReportMetric(float64(took[samples-1].Milliseconds()), name+"-"+label+"-max-ms")
		}
	}
	measure("idle")

	ctx, stop := context.WithCancel(b.Context())
	var committers, started sync.WaitGroup
	var commits atomic.Int64
	for g := range groups {
		started.Add(1)
		committers.Go(func() {
			c := kadm.NewClient(r.client())
			for offset := int64(0); ctx.Err() == nil; offset++ {
				offsets := kadm.Offsets{}
				for p := range int32(partitions) {
					offsets.AddOffset("wide", p, offset, -1)
				}
				if err := c.CommitAllOffsets(ctx, fmt.Sprint("group", g), offsets); err != nil && ctx.Err() == nil {
					b.Error(err)
				}
				if commits.Add(1); offset == 0 {
					started.Done()
				}
			}
		})
	}
	started.Wait()
	began, before := time.Now(), commits.Load()
	measure("loaded")
	b.ReportMetric(float64(commits.Load()-before)/time.Since(began).Seconds(), "commits/s")
	stop()
	committers.Wait()
}

func (r *rig) reassign(adm *kadm.Client, topic string, replicas ...int32) error {
	r.t.Helper()
	req := kadm.AlterPartitionAssignmentsReq{topic: {0: replicas}}
	return result(adm.AlterPartitionAssignments(r.ctx(), req))(r)[topic][0].Err
}
