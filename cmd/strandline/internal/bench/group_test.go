package bench

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func groupOptions(brokers []string, protocol string) GroupOptions {
	return GroupOptions{
		Brokers: brokers, Topic: TopicPrefix, Create: true, Cleanup: true, Partitions: 7, Replicas: 1,
		Members: 3, Protocol: protocol, Duration: 50 * time.Millisecond, Rebalances: 3, Heartbeat: 10 * time.Millisecond,
	}
}

// measured checks that a group's report is complete and that the group was deleted.
func measured(t *testing.T, o GroupOptions) {
	t.Helper()
	if err := o.Valid(); err != nil {
		t.Fatal(err)
	}
	rep, err := Group(t.Context(), o)
	for err == nil && (rep.Commit == nil || rep.Commit.Count < 3) && o.Duration < 10*time.Second {
		o.Duration *= 4 // a busy machine may finish no commit in a short phase
		rep, err = Group(t.Context(), o)
	}
	if err != nil {
		t.Fatal(err)
	}
	if rep.Partitions != 7 || rep.Commit == nil || rep.Commit.Count < 3 || rep.CommitsPerSecond <= 0 || rep.Seconds < 0.05 || rep.Rebalance == nil || rep.Rebalance.Count != 3 || rep.Interrupted {
		t.Errorf("%+v, commits %+v, rebalances %+v", rep, rep.Commit, rep.Rebalance)
	}
	var text strings.Builder
	if n, err := rep.WriteTo(&text); err != nil || int(n) != text.Len() || !strings.Contains(text.String(), "rebalances  3 ") {
		t.Errorf("%d bytes, %v: %s", n, err, text.String())
	}
	if b, err := json.Marshal(&rep); err != nil || !strings.Contains(string(b), `"commits_per_s":`) {
		t.Errorf("%s, %v", b, err)
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(o.Brokers...))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	groups, err := kadm.NewClient(cl).ListGroups(t.Context())
	if err != nil || len(groups) != 0 {
		t.Errorf("left behind: %v, %v", groups.Groups(), err)
	}
	topics, err := kadm.NewClient(cl).ListTopics(t.Context())
	if err != nil || len(topics) != 0 {
		t.Errorf("left behind: %v, %v", topics.Names(), err)
	}
}

func TestGroup(t *testing.T) {
	servers(t, func(t *testing.T, brokers []string) {
		t.Helper()
		measured(t, groupOptions(brokers, Classic))
	})
	t.Run("KIP-848", func(t *testing.T) {
		c := testenv.Config()
		c.Groups.Interval = 10 * time.Millisecond
		n, err := testenv.Open(t, c, mem.New(), memory.New())
		if err != nil {
			t.Fatal(err)
		}
		measured(t, groupOptions([]string{n.KafkaAddr()}, Consumer))
	})
}

// TestWhenARebalanceIsOver checks that a rebalance lasts while a partition is unassigned or a new
// member has no partition.
func TestWhenARebalanceIsOver(t *testing.T) {
	a, b := &member{}, &member{}
	for _, w := range []struct {
		owners  map[int32]*member
		members []*member
		want    bool
	}{
		{map[int32]*member{0: a, 1: a, 2: a}, []*member{a}, true},
		{map[int32]*member{0: a, 1: a, 2: a}, []*member{a, b}, false},
		{map[int32]*member{0: a, 1: a}, []*member{a}, false},
		{map[int32]*member{0: a, 2: b}, []*member{a, b}, false},
		{map[int32]*member{0: a, 1: a, 2: b}, []*member{a, b}, true},
	} {
		if c := (&groupRun{partitions: 3, owners: w.owners, members: w.members}); c.stable() != w.want {
			t.Errorf("%d partitions have one of %d members: %v", len(w.owners), len(w.members), !w.want)
		}
	}
}

func TestCommitsWaitUntilNoPartitionMoves(t *testing.T) {
	a, b := &member{}, &member{}
	c := &groupRun{partitions: 4, owners: map[int32]*member{0: a, 1: a, 2: a, 3: b}, members: []*member{a, b}}
	if c.balanced() {
		t.Error("a member has yet to give up a partition")
	}
	c.owners[2] = b
	if !c.balanced() {
		t.Error("each member has two partitions")
	}
}

// TestGroupOfTooFewPartitions covers a member without a partition, whose join could never be
// observed.
func TestGroupOfTooFewPartitions(t *testing.T) {
	brokers := fake(t).ListenAddrs()
	o := groupOptions(brokers, Classic)
	if o.Partitions = 3; o.Valid() == nil {
		t.Error("3 partitions, too few for 3 members and another one are enough")
	}
	p := produceOptions(brokers, 1)
	p.Partitions = 3
	mustProduce(t, p)
	o.Create, o.Cleanup = false, false
	if rep, err := Group(t.Context(), o); err == nil || rep.Commit != nil || !strings.Contains(err.Error(), "3 partitions, too few for 3 members") {
		t.Errorf("%+v, %v", rep, err)
	}
}
