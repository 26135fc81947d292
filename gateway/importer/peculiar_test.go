package importer

// Sources that behave unlike a current Apache Kafka, and features that Strandline lacks.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// fake starts a broker whose topic t has five records.
func (r *rig) fake(configs map[string]string) (c *kfake.Cluster, addr string) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	r.must(err)
	r.Cleanup(c.Close)
	r.must(c.CreateTopic("t", 1, configs))
	addr = c.ListenAddrs()[0]
	r.must(r.produce(r.client(addr), "a=1", "a=1", "a=1", "a=1", "a=1"))
	return c, addr
}

// answer replaces the broker's handler of a request, unless f returns nil.
func answer[R kmsg.Request](c *kfake.Cluster, key kmsg.Key, f func(R) kmsg.Response) {
	c.ControlKey(key.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := f(req.(R))
		return resp, nil, resp != nil
	})
}

func serveFetches(c *kfake.Cluster, f func(offset int64) (batches []byte, throttle int32)) {
	answer(c, kmsg.Fetch, func(req *kmsg.FetchRequest) kmsg.Response {
		resp, p := req.ResponseKind().(*kmsg.FetchResponse), kmsg.NewFetchResponseTopicPartition()
		p.HighWatermark, p.LastStableOffset = 5, 5
		p.RecordBatches, resp.ThrottleMillis = f(req.Topics[0].Partitions[0].FetchOffset)
		resp.Topics = []kmsg.FetchResponseTopic{{
			Topic: "t", TopicID: req.Topics[0].TopicID, Partitions: []kmsg.FetchResponseTopicPartition{p},
		}}
		return resp
	})
}

func TestLastOffsetsWithoutABatchAreSkipped(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"compact", "delete"} {
		t.Run(policy, func(t *testing.T) {
			t.Parallel()
			r, target := newRig(t), testenv.Start(t)
			c, addr := r.fake(map[string]string{cleanupPolicy: policy, retentionMs: "-1"})
			serveFetches(c, func(offset int64) ([]byte, int32) {
				if offset < 2 {
					return append(data(-1, false, "a", 0), data(-1, false, "b", 1)...), 0
				}
				return nil, 0
			})
			r.must(r.plan(r.cluster(addr), target.Admin()).Finish(r.ctx))
			r.has(target.Admin(), "0:a 1:b")
			if p := r.partition(target.Admin()); p.LogEnd != 5 || !r.warned("no records at offsets 2 to 4") {
				t.Errorf("the log ends at %d, and the warnings are %q", p.LogEnd, r.warnings)
			}
		})
	}
}

func TestFinalStepFindsRecordsThatWereTakenForAGap(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	c, addr := r.fake(map[string]string{cleanupPolicy: "compact"})
	var recovered atomic.Bool
	serveFetches(c, func(offset int64) ([]byte, int32) {
		switch {
		case offset < 2:
			return data(-1, false, "a", 0, 1), 0
		case recovered.Load():
			return data(-1, false, "b", 2, 3, 4), 0
		}
		return nil, 0
	})
	im := r.plan(r.cluster(addr), target.Admin())
	r.must(r.catchUp(im))
	recovered.Store(true)
	r.fails(im.Finish(r.ctx), "differs from the source at offset 4")
	r.hasTopics(target.Admin(), "t*")
}

// More than the compared records follow the gap, so only a check before they are copied finds its records.
func TestGapIsFetchedAgainBeforeLaterRecordsAreCopied(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	c, addr := r.fake(map[string]string{cleanupPolicy: "compact"})
	var recovered atomic.Bool
	answer(c, kmsg.Fetch, func(req *kmsg.FetchRequest) kmsg.Response {
		if recovered.Load() {
			return nil
		}
		return emptyFetch(req)
	})
	im := r.plan(r.cluster(addr), target.Admin())
	r.must(r.catchUp(im))
	recovered.Store(true)
	r.must(r.produce(r.client(addr), slices.Repeat([]string{"b=1"}, 2*tailRecords)...))
	r.fails(r.catchUp(im), "differs from the source at offset 4")
}

func emptyFetch(req *kmsg.FetchRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.FetchResponse)
	for _, t := range req.Topics {
		topic := kmsg.FetchResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions,
				kmsg.FetchResponseTopicPartition{Partition: p.Partition, HighWatermark: 5, LastStableOffset: -1})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

// A broker holds an empty fetch for its whole wait, and the other fetches of the connection with it.
func TestFinalStepWaitsOnceForAllGaps(t *testing.T) {
	t.Parallel()
	for _, slow := range []bool{false, true} { // the source has the records, but needs the wait to find them
		t.Run(fmt.Sprint("slow=", slow), func(t *testing.T) {
			t.Parallel()
			r, target := newRig(t), testenv.Start(t)
			c, addr := r.fake(map[string]string{cleanupPolicy: "compact"})
			r.must(c.CreateTopic("u", 1, map[string]string{cleanupPolicy: "compact"}))
			r.must(r.client(addr).ProduceSync(r.ctx, &kgo.Record{Topic: "u", Key: []byte("a")}).FirstErr())
			var waits atomic.Int32
			var final atomic.Bool
			answer(c, kmsg.Fetch, func(req *kmsg.FetchRequest) kmsg.Response {
				if final.Load() && req.MaxWaitMillis > 0 {
					waits.Add(1)
					if slow {
						return nil
					}
				}
				return emptyFetch(req)
			})
			r.must(r.catchUp(r.plan(r.cluster(addr), target.Admin())))
			final.Store(true)
			err := r.plan(r.cluster(addr), target.Admin()).Finish(r.ctx)
			if slow {
				r.fails(err, "t/0 differs from the source", "u/0 differs from the source")
			} else if err != nil || waits.Load() != 1 {
				t.Errorf("%d fetches waited: %v", waits.Load(), err)
			}
		})
	}
}

func TestFailedConnectionDoesNotMakeSettingsUnknown(t *testing.T) {
	t.Parallel()
	for _, failures := range []int32{1, math.MaxInt32} {
		r, target := newRig(t), testenv.Start(t)
		c, addr := r.fake(parseSettings("retention.ms=3600000"))
		var left atomic.Int32
		left.Store(failures)
		c.ControlKey(kmsg.DescribeConfigs.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			return nil, errors.New("closes the connection"), left.Add(-1) >= 0
		})
		source, err := NewCluster([]string{addr}, kgo.RequestRetries(0))
		r.must(err)
		t.Cleanup(source.Close)
		im := r.plan(source, target.Admin())
		if known := im.Plan.Topics[0].Configs[retentionMs] != "-1"; known != (failures < maxRefusals) {
			t.Errorf("after %d failures, the plan is %+v", failures, im.Plan)
		}
		left.Store(0)
		r.must(im.Finish(r.ctx))
		r.hasSettings(target.Admin(), "retention.ms=3600000")
	}
}

func TestEmptyFetchesAloneDoNotProveThatThereAreNoRecords(t *testing.T) {
	t.Parallel()
	for _, cause := range []string{"quota", "remote storage", "a later batch"} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			c, addr := r.fake(map[string]string{cleanupPolicy: "compact"})
			source := r.cluster(addr)
			im := r.plan(source, testenv.Start(t).Admin())
			var empty atomic.Int32
			serveFetches(c, func(offset int64) ([]byte, int32) {
				switch {
				case offset == 0 && empty.Add(1) > 2*compactedEmptyFetches, offset == 4 && cause == "a later batch":
					return data(-1, false, "a", 0, 4), 0
				case cause == "quota":
					return nil, 1
				}
				return nil, 0
			})
			answer(c, kmsg.ListOffsets, func(req *kmsg.ListOffsetsRequest) kmsg.Response {
				if cause != "remote storage" {
					return nil
				}
				resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
				resp.Topics = []kmsg.ListOffsetsResponseTopic{{
					Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: 5}},
				}}
				return resp
			})
			err := source.read(r.ctx, tiers.TopicPartition{Topic: "t"}, im.seen.bounds["t"][0], 0, 5,
				func(batch.Batch, bool) error { return errEnough })
			if !errors.Is(err, errEnough) {
				t.Errorf("the records were not read: %v", err)
			}
		})
	}
}

// Event Hubs lists a group only while it runs, and may refuse DescribeConfigs.
func TestGroupsThatTheSourceDoesNotListAreRememberedOrNamed(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	c, addr := r.fake(nil)
	answer(c, kmsg.DescribeConfigs, func(req *kmsg.DescribeConfigsRequest) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{
			ResourceName: "t", ErrorCode: kerr.InvalidRequest.Code,
		}}
		return resp
	})
	follower := r.plan(r.cluster(addr), target.Admin())
	r.mentions(follower.Plan.Notes, "the settings are unknown", "name the others with --group")
	r.commit(addr, "g", 1)
	ctx, interrupt := context.WithCancel(r.ctx)
	followed := make(chan error, 1)
	go func() { followed <- follower.Follow(ctx) }()
	r.await("the bookmark", func() bool { _, err := target.Admin().Group(r.ctx, groupBookmarks); return err == nil })
	interrupt()
	r.fails(<-followed, "canceled")

	answer(c, kmsg.ListGroups, func(req *kmsg.ListGroupsRequest) kmsg.Response { return req.ResponseKind() })
	r.commit(addr, "g", 2)
	r.commit(addr, "named", 3)
	final := r.planned(Options{Source: r.cluster(addr), Admin: target.Admin(), Groups: []string{"named", "typo"}})
	r.mentions(final.Plan.Notes, "group typo has no offsets")
	r.must(final.Finish(r.ctx))
	r.hasSettings(target.Admin(), "retention.ms=-1")
	named, err := target.Admin().Group(r.ctx, "named")
	if o := r.committed(target.KafkaAddr()); err != nil || o.At != 2 || named.Offsets[0].Committed != 3 {
		t.Errorf("the groups have %+v and %+v: %v", o, named, err)
	}
}

func TestGroupThatOnlyThePlanSawIsCopied(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	c, addr := r.fake(nil)
	r.commit(addr, "g", 2)
	im := r.plan(r.cluster(addr), target.Admin())
	answer(c, kmsg.ListGroups, func(req *kmsg.ListGroupsRequest) kmsg.Response { return req.ResponseKind() })
	r.must(im.Finish(r.ctx))
	if o := r.committed(target.KafkaAddr()); o.At != 2 {
		t.Errorf("the group has %+v, and the warnings are %q", o, r.warnings)
	}
}

func TestSettingsThatBecomeUnknownLetNothingExpire(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	c, addr := r.fake(parseSettings("retention.ms=3600000 segment.ms=900000"))
	r.must(r.catchUp(r.plan(r.cluster(addr), target.Admin())))
	c.ControlKey(kmsg.DescribeConfigs.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return nil, errors.New("closes the connection"), true
	})
	source, err := NewCluster([]string{addr}, kgo.RequestRetries(1))
	r.must(err)
	defer source.Close()
	r.must(r.plan(source, target.Admin()).Finish(r.ctx))
	r.hasSettings(target.Admin(), "retention.ms=-1 segment.ms=900000")
	r.mentions(r.warnings, "because the source's settings are unknown")
}

func TestPlanNamesTheApplicationsThatWillNotResume(t *testing.T) {
	t.Parallel()
	r, target := newRig(t), testenv.Start(t)
	c, addr := r.fake(nil)
	for _, name := range []string{"g-counts-changelog", "changelog__g--t--default", "other", "unrelated"} {
		r.must(c.CreateTopic(name, 1, nil))
	}
	r.commit(addr, "g", 1)
	admin := kadm.NewClient(r.client(addr))
	r.must(admin.CommitAllOffsets(r.ctx, "g", kadm.Offsets{"other": {0: {Topic: "other"}}}))
	for group, topic := range map[string]string{"workers": "t", "elsewhere": "unrelated"} {
		member := r.client(addr, kgo.ShareGroup(group), kgo.ConsumeTopics(topic))
		go member.PollFetches(r.ctx)
		r.await("the share group", func() bool {
			all, _ := admin.DescribeShareGroups(r.ctx, group)
			return len(all[group].Members) == 1
		})
	}
	im, err := r.tryPlan(r.cluster(addr), target.Admin(), "t")
	r.must(err)
	r.mentions(im.Plan.Notes, "share group workers cannot run here",
		"group g also uses changelog__g--t--default, g-counts-changelog, other, which")
	if len(im.Plan.Notes) != 2 {
		t.Errorf("the notes are %q", im.Plan.Notes)
	}
}
