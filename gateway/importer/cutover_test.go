package importer

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

func TestWaitOpensTheTopicsOnceTheClientsAreGone(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	addr := source.KafkaAddr()
	r.must(r.produce(producer, "a=1"))
	txn := r.client(addr, kgo.TransactionalID("x"))
	member := r.client(addr, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
	r.must(txn.BeginTransaction())
	r.must(r.produce(txn, "b=2"))
	r.must(member.PollRecords(r.ctx, 1).Err())
	r.fails(r.plan(r.cluster(addr), target.Admin()).Finish(r.ctx), "again with --wait")

	im, done := r.planned(Options{Source: r.cluster(addr), Admin: target.Admin(), Wait: true}), make(chan error, 1)
	go func() { done <- im.Finish(r.ctx) }()
	r.await("the first report", func() bool {
		return r.warned("waiting for an open transaction in topic t, the members of group g")
	})
	r.must(txn.EndTransaction(r.ctx, kgo.TryCommit))
	r.await("the second report", func() bool { return r.warned("waiting for the members of group g") })
	r.await("the copy to continue", func() bool { return r.partition(target.Admin()).LogEnd == 3 })
	r.hasTopics(target.Admin(), "t*")
	r.must(member.CommitUncommittedOffsets(r.ctx))
	member.Close()
	r.must(<-done)
	r.hasTopics(target.Admin(), "t")
	r.same(source.Admin(), target.Admin())
	if o := r.committed(target.KafkaAddr()); o.At != 1 {
		t.Errorf("the group has %+v", o)
	}
}

// overtakenSource lets another run act while a follower has read its bounds but not sent its batches.
type overtakenSource struct {
	*Cluster
	act func()
}

func (s *overtakenSource) bounds(
	ctx context.Context, topics []sourceTopic,
) (map[string][]bounds, map[string]error, error) {
	if act := s.act; act != nil {
		s.act = nil
		act()
	}
	return s.Cluster.bounds(ctx, topics)
}

func TestFollowerYieldsToTheFinalStepQuietly(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	r.must(r.produce(producer, "a=1"))
	overtaken := &overtakenSource{Cluster: r.cluster(source.KafkaAddr())}
	follower, final := r.plan(overtaken, target.Admin()), r.plan(r.cluster(source.KafkaAddr()), target.Admin())
	r.must(r.catchUp(follower))
	r.must(r.catchUp(final))
	r.must(r.produce(producer, "b=2"))
	r.must(r.catchUp(follower)) // the final step's position is now stale
	r.must(r.produce(producer, "c=3"))
	r.must(r.catchUp(final)) // and now the follower's
	reading, followed := make(chan struct{}), make(chan error, 1)
	overtaken.act = func() { close(reading) }
	go func() { followed <- follower.Follow(r.ctx) }()
	<-reading
	r.must(final.Finish(r.ctx))
	r.must(<-followed)
	r.same(source.Admin(), target.Admin())
	if len(r.warnings) > 0 {
		t.Errorf("the runs printed %q", r.warnings)
	}
}

// lossyNetwork loses the response to the request that opens topic t.
type lossyNetwork struct{ meanwhile func() }

func (n lossyNetwork) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil || !strings.HasSuffix(req.URL.Path, "/t/import") {
		return resp, err
	}
	n.meanwhile()
	return nil, errors.Join(errors.New("the response was lost"), resp.Body.Close())
}

func TestLateWritesAreReportedAfterALostResponse(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	r.must(r.produce(producer, "a=1"))
	var late error
	network := lossyNetwork{func() { late = r.produce(producer, "late=1") }}
	admin := client.New(target.AdminAddr(), &http.Client{Transport: network})
	err := r.plan(r.cluster(source.KafkaAddr()), admin).Finish(r.ctx)
	r.must(late)
	r.fails(err, "they lack records", "t/0 has a writer")
	if g, _ := admin.Group(r.ctx, settingsBookmarks); len(g.Offsets) > 0 {
		t.Errorf("the bookmarks remain: %+v", g.Offsets)
	}
}

func TestTopicsAppearAndDisappearInTheSource(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	source.CreateTopic("recreated", 1, nil)
	source.CreateTopic("stays", 1, nil)
	r.must(r.produce(producer, "a=1"))
	addr := source.KafkaAddr()
	longCache := kgo.MetadataMinAge(time.Minute) // the import must not decide anything from cached metadata
	im := r.plan(r.cluster(addr, longCache), target.Admin())
	r.must(r.catchUp(im))
	r.must(source.Admin().DeleteTopic(r.ctx, "t"))
	r.must(source.Admin().DeleteTopic(r.ctx, "recreated"))
	source.CreateTopic("recreated", 1, nil)
	source.CreateTopic("new", 1, nil)
	r.must(r.catchUp(im))
	im.refreshed = time.Time{}
	r.fails(r.catchUp(im), "the import of recreated failed", "created it again: delete the topic in Strandline")
	r.hasTopics(target.Admin(), "new* recreated* stays* t*")
	r.mentions(r.warnings, "t: the source has deleted the topic", "new is new in the source")

	r.must(target.Admin().DeleteTopic(r.ctx, "recreated"))
	final := r.plan(r.cluster(addr, longCache), target.Admin())
	r.mentions(final.Plan.Notes, "t: the source has deleted the topic")
	source.CreateTopic("last", 1, nil)
	r.must(final.Finish(r.ctx))
	r.hasTopics(target.Admin(), "last new recreated stays t*")
	r.mentions([]string{final.Outcome()}, "open, except t, which the source has deleted")

	named, err := r.tryPlan(r.cluster(addr), target.Admin(), "t")
	r.must(err)
	r.mentions(named.Plan.Problems, "may lack its last records")
	r.must(named.Finish(r.ctx))
	r.hasTopics(target.Admin(), "last new recreated stays t")
	r.has(target.Admin(), "0:a")
	_, err = r.tryPlan(r.cluster(addr), target.Admin(), "stays", "typo")
	r.fails(err, "typo: the source has no such topic")
}

func TestTruncatedTopicDoesNotStopTheOthers(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	source.CreateTopic("u", 1, nil)
	r.must(r.produce(producer, "a=1"))
	r.must(r.catchUp(r.plan(r.cluster(source.KafkaAddr()), target.Admin())))
	_, err := source.Admin().Purge(r.ctx, "t",
		client.Purge{Confirm: true, Partitions: []client.History{{HistoryGen: 1}}})
	r.must(err)
	r.fails(r.plan(r.cluster(source.KafkaAddr()), target.Admin()).Finish(r.ctx), "the import of t failed", "truncated")
	r.hasTopics(target.Admin(), "t* u")
}

func TestGroupsOwnOffsetsAndMembersOnTheNode(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	addr := source.KafkaAddr()
	r.must(r.produce(producer, "a=1", "b=2"))
	r.commit(addr, "g", 1)
	r.must(r.catchUp(r.plan(r.cluster(addr), target.Admin())))
	for _, group := range []string{"g", "rehearsal"} {
		r.must(kadm.NewClient(r.client(target.KafkaAddr())).CommitAllOffsets(r.ctx, group,
			kadm.Offsets{"t": {0: {Topic: "t", At: 2}, 1: {Topic: "t", Partition: 1}}}))
	}
	member := r.client(target.KafkaAddr(), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
	r.await("the member", func() bool { g, _ := target.Admin().Group(r.ctx, "g"); return g.Members > 0 })

	im := r.planned(Options{Source: r.cluster(addr), Admin: target.Admin(), Wait: true, SkipGroups: []string{"typo"}})
	r.mentions(im.Plan.Notes, "group g has active members in Strandline", "--skip-group typo matches no group",
		"group g has offsets of t/1 in Strandline that the source lacks; the final step deletes them",
		"group rehearsal has offsets of t/0, t/1 in Strandline that the source lacks; they stay")
	done := make(chan error, 1)
	go func() { done <- im.Finish(r.ctx) }()
	r.await("the report", func() bool { return r.warned("for the members of group g in Strandline") || len(done) > 0 })
	member.Close()
	r.must(<-done)
	for group, want := range map[string]int{"g": 1, "rehearsal": 2} {
		if g, err := target.Admin().Group(r.ctx, group); err != nil || len(g.Offsets) != want {
			t.Errorf("group %s has %+v: %v", group, g.Offsets, err)
		}
	}
	r.mentions(im.CopiedGroups(), "g")
}

func TestRunAfterTheCutoverReportsLateWrites(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	r.must(r.produce(producer, "a=1"))
	r.must(r.plan(r.cluster(source.KafkaAddr()), target.Admin()).Finish(r.ctx))
	r.must(r.produce(r.client(target.KafkaAddr()), "new=1"))
	for _, want := range []string{"nothing to do", "not imported, up to offset 1", "not imported, up to offset 2"} {
		_, err := r.tryPlan(r.cluster(source.KafkaAddr()), target.Admin())
		r.fails(err, want)
		r.must(r.produce(producer, "late=1"))
	}
}

// slowSource calls held before every read.
type slowSource struct {
	*Cluster
	held func()
}

func (s *slowSource) read(
	ctx context.Context, tp tiers.TopicPartition, b bounds, from, to tiers.Offset, f visitor,
) error {
	s.held()
	return s.Cluster.read(ctx, tp, b, from, to, f)
}

func TestGroupsAreRememberedDuringALongCopy(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source, target, producer := r.nodes(nil)
	r.must(r.produce(producer, "a=1"))
	slow := &slowSource{r.cluster(source.KafkaAddr()), func() {}}
	im := r.plan(slow, target.Admin())
	r.commit(source.KafkaAddr(), "g", 1)
	im.watchAt = time.Now()
	slow.held = func() {
		for pause.For(r.ctx, time.Millisecond) {
			if _, err := target.Admin().Group(r.ctx, groupBookmarks); err == nil {
				return
			}
		}
	}
	r.must(r.catchUp(im))
}

// The final step and --follow find a new topic or partition at the same time.
func TestRunsMayCreateATopicAndItsPartitionsAtOnce(t *testing.T) {
	t.Parallel()
	r, admin := newRig(t), testenv.Start(t).Admin()
	for partitions := range int32(3) {
		inParallel(make([]int, lightWorkers), lightWorkers, func(int) {
			_, err := admin.BeginImport(r.ctx, client.NewImport{
				Topic: client.NewTopic{Name: "t", Partitions: new(partitions + 1)}, Source: "s", Synced: time.Now(),
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
}
