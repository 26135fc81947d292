package simulation

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/batch"
)

// awaitProblem waits until the cluster status and the readiness probe of m both report text.
func (w *world) awaitProblem(m *machine, text string) {
	w.eventually("the report of a problem", func() error {
		c, err := m.admin().Cluster(w.ctx)
		if err != nil {
			return err
		}
		ready, err := m.admin().Ready(w.ctx)
		if !strings.Contains(fmt.Sprint(c.Problems), text) || !strings.Contains(fmt.Sprint(ready.Warnings), text) {
			return fmt.Errorf("%s does not report %q: %q, %+v", m.name, text, c.Problems, ready)
		}
		return err
	})
}

func objectFirstTopic(name string, replicas int16) *topic {
	return &topic{name: name, replicas: replicas, settings: settings{"diskless.enable": "true"}}
}

func TestUnfitNodeHandsOverAndTakesBack(t *testing.T) {
	for problem, fault := range map[string]injector{
		"cannot use the bucket":    cut(bucket),
		"was removed":              renameDataDirectory,
		"cannot write to its disk": fillDisk,
		"cannot be reached":        cut(nextNode, previousNode),
	} {
		t.Run(problem, func(t *testing.T) {
			topics := []*topic{quorumTopic("classic", ""), objectFirstTopic("three", 3), objectFirstTopic("one", 1)}
			for _, kind := range topics {
				kind.partitions = nodes // each node leads one
			}
			scenario(t, topics, func(w *world) {
				w.startProducers()
				m := w.machines[0]
				end := fault(w, m)
				w.awaitProblem(w.machines[1], problem)
				for _, p := range w.partitions {
					w.awaitRow("a handover", p, func(row control.Partition) bool { return int32(row.Leader) != m.id })
				}
				w.eventually("the status of the node", func() error {
					c, err := w.machines[1].admin().Cluster(w.ctx)
					if err == nil && (!c.Nodes[0].Unfit || c.Nodes[1].Unfit) {
						return fmt.Errorf("only the first node should be unfit: %+v", c.Nodes)
					}
					return err
				})
				w.awaitServiceFrom(m.id, "service after the handover", w.partitions)
				w.sleep(replicaLag)
				w.expectNoElection(func() { w.sleep(3 * lease) })
				end()
				w.recover(episode{})
				for _, p := range w.partitions {
					w.awaitRow("the return", p, func(row control.Partition) bool { return row.Leader == row.Replicas[0] })
				}
			})
		})
	}
}

// expectNoElection fails if a partition's leader epoch changes during f.
func (w *world) expectNoElection(f func()) {
	before := map[*partition]control.Partition{}
	for _, p := range w.partitions {
		_, before[p] = w.row(p)
	}
	f()
	for p, was := range before {
		if _, row := w.row(p); row.Epoch != was.Epoch {
			w.fail("%s changed from %+v to %+v", p, was, row)
		}
	}
}

func TestWaitingProducerLeavesANodeWithoutTheBucket(t *testing.T) {
	scenario(t, []*topic{objectFirstTopic("t", 3)}, func(w *world) {
		m, c := w.leaderOf(w.partitions[0]), w.newClient()
		w.partitions = nil // the checker does not know the record
		w.eventually("the first record", func() error { return w.produceTo(m, "t", -1) })
		defer cut(bucket)(w, m)()
		records, _ := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Timestamp: time.Now().UnixMilli()}})
		resp, err := send[*kmsg.ProduceResponse](c, m.id, 6*lease, &kmsg.ProduceRequest{
			Version: 9, Acks: -1, TimeoutMillis: 120_000,
			Topics: []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}}},
		})
		if err != nil || !kerr.IsRetriable(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)) {
			w.fail("the produce request got %+v, %v", resp, err)
		}
	})
}

func TestFaultOfAllNodesMovesNoLeader(t *testing.T) {
	kind := objectFirstTopic("t", 3)
	kind.partitions = nodes
	scenario(t, []*topic{kind}, func(w *world) {
		w.startProducers()
		for _, fault := range []injector{outage(bucketHost), everywhere(fillDisk), everywhere(cut(nextNode))} {
			w.expectNoElection(func() {
				end := fault(w, nil)
				w.awaitProblem(w.machines[0], "node 2 cannot")
				w.sleep(3 * lease)
				end()
				w.recover(episode{})
			})
		}
	})
}

func TestTopicWithTooFewReplicasIsReported(t *testing.T) {
	kind := quorumTopic("lone", "")
	kind.replicas = 1
	scenario(t, []*topic{kind}, func(w *world) {
		w.awaitProblem(w.machines[0], "topic lone has fewer replicas than min.insync.replicas")
		w.eventually("the repair", func() error {
			return w.admin().AlterConfigs(w.ctx, "lone", map[string]*string{"min.insync.replicas": new("1")})
		})
		w.eventually("the end of the warning", w.checkHealth)
	})
}
