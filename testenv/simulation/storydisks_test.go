package simulation

// Every replica is a copy that counts. These steps show the ledger what the disks of a story hold.

import (
	"bytes"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// segmentEnds returns the end offset of each segment of m that matches a pattern and has a batch.
func (m *machine) segmentEnds(pattern string) map[string]int64 {
	ends := map[string]int64{}
	for _, name := range m.glob(pattern) {
		content, _ := fsys.ReadFile(m.currentDisk(), name) // the node may just have deleted it
		for b, err := range batch.Split(content) {
			if err == nil {
				ends[m.name+":"+name] = int64(b.Next())
			}
		}
	}
	return ends
}

// checkExpiry waits for at least the given time. If the leader has deleted records, the other replicas must follow.
func (s *story) checkExpiry(least time.Duration) {
	if s.single() || s.live == nil || s.live.start == 0 {
		s.sleep(least)
		return
	}
	t, row := s.row(&partition{topic: &topic{name: storyTopic}})
	pattern, leader := fmt.Sprintf("%s-0/h%d/*.log", t.ID.Hex(), row.Gen), s.machines[max(row.Leader, 1)-1]
	deleted := int64(math.MinInt64)
	if names := leader.glob(pattern); len(names) > 0 { // in the order of their base offsets
		deleted = checked(strconv.ParseInt(strings.TrimSuffix(path.Base(names[0]), ".log"), 10, 64))(s.world)
	}
	const oneFetch = time.Second // which brings the log start to a follower
	s.sleep(max(least, oneFetch+2*leader.config().RetentionCheck))
	for _, m := range s.machines {
		s.obey(s.live.judgeExpiry(deleted, m.segmentEnds(pattern), s.held))
	}
}

// checkRetirement requires that the disk of m can be discarded.
func (s *story) checkRetirement(m *machine) {
	var rest [][]byte
	for _, other := range s.machines {
		if other == m {
			continue
		}
		for _, name := range other.glob("*-0/h*/*.log") {
			content, _ := fsys.ReadFile(other.currentDisk(), name) // the bucket has what was just evicted
			rest = append(rest, content)
		}
	}
	for _, key := range s.bucket.Keys("") {
		content, _ := s.bucket.Bytes(key)
		rest = append(rest, content)
	}
	s.obey(s.judgeRetirement(func(text string) bool {
		return slices.ContainsFunc(rest, func(content []byte) bool { return bytes.Contains(content, []byte(text)) })
	}))
}

// deletedLeader returns the leader of a deleted topic that is still being uploaded, or nil.
func (s *story) deletedLeader() *machine {
	topics := checked(s.database.Load().Topics(s.ctx))(s.world)
	if i := slices.IndexFunc(topics, control.Topic.Deleted); i >= 0 {
		return s.machines[max(topics[i].Partitions[0].Leader, 1)-1]
	}
	return nil
}

// emptyNode moves the replicas off a running node, until the status shows none.
func (s *story) emptyNode(m *machine) {
	s.evacuate(m)
	s.retry("the replicas of "+m.name, func() error {
		c, err := s.api().Cluster(s.ctx)
		if err == nil && c.Nodes[m.id-1].Replicas > 0 {
			s.evacuate(m)
			err = fmt.Errorf("%+v", c)
		}
		return err
	})
	s.checkRetirement(m)
}

// The only replica of a deleted topic either moves, or stays until its upload has finished.
func TestRemovingANodeWaitsForTheRecordsOfADeletedTopic(t *testing.T) {
	for name, throttle := range map[string]int64{"move": 0, "upload": 1} {
		t.Run(name, func(t *testing.T) {
			s, err := tellWith(t, plot{size: "cluster", kind: "classic"}, func(s *story) {
				p, m := &partition{w: s.world, topic: &topic{name: storyTopic}}, s.leader()
				s.must(m.reassign(p, m.id))
				s.take("produce", "produce")
				slow := make(chan struct{})
				s.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true, Hold: slow})
				s.tasks.Go(func() {
					s.sleep(20 * time.Second)
					close(slow)
				})
				s.take("delete")
				checked(s.api().Rebalance(s.ctx, admin.Rebalance{Evacuate: &m.id, Throttle: &throttle}))(s.world)
				s.take("replace-node")
			})
			if err != nil {
				reportViolation(t, err, s.log, "")
			}
		})
	}
}

// No node can take a third replica, but the node is empty once the topic is in the trash.
func TestDeletedTopicDoesNotBlockAnEvacuation(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		w.produce(w.createOn("t", nil, a, b, c), "v")
		slow := make(chan struct{})
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true, Hold: slow})
		w.must(a.admin().DeleteTopic(w.ctx, "t"))
		replicas := func() any { return checked(b.admin().Cluster(w.ctx))(w).Nodes[0].Replicas }
		w.equal(checked(b.admin().Rebalance(w.ctx, admin.Rebalance{Evacuate: &a.id}))(w).Moves, "[]")
		w.equal(replicas(), 1)
		close(slow)
		w.awaitEqual("the upload", replicas, 0)
	})
}

// The store completes an upload of a node that has crashed, after a request has erased one of its records.
func TestErasureNamesAnUploadThatCanArriveLater(t *testing.T) {
	eraseBeforeAnUpload(t, (*story).sweep) // a day later
	eraseBeforeAnUpload(t, func(s *story) {
		again := checked(s.api().StartErase(s.ctx, storyTopic, strings.NewReader(s.facts[0].key), admin.EraseOptions{}))
		s.erasures[again(s.world).ID] = nil
		s.awaitErasures()
	})
}

func eraseBeforeAnUpload(t *testing.T, remedy func(*story)) {
	t.Helper()
	directedStory(t, func(s *story) {
		late := make(chan struct{})
		hits := s.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: ".log", Hold: late, Adrift: true})
		s.must(s.api().Roll(s.ctx, storyTopic, 0))
		s.await("the upload", func() bool { return hits() > 0 })
		s.take("crash", "erase")
		s.awaitErasures()
		close(late)
		s.await("the late object", func() bool {
			return slices.ContainsFunc(s.bucket.Keys(remote.TopicsPrefix), func(key string) bool {
				content, _ := s.bucket.Bytes(key)
				return s.judgeObject(key, string(content)) != nil
			})
		})
		s.must(containing(checked(s.api().Erasures(s.ctx))(s.world)[0].Remaining, "an upload", "sweep"))
		remedy(s)
		s.checkBucket()
	})
}
