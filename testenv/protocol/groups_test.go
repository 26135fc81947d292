package protocol

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/internal/drive"
)

// grouping starts a node for groups whose members are noticed to be gone after two
// seconds, on a port that it keeps when it is started again.
func grouping(t *testing.T) *testenv.Node {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	return drive.Start(t, func(c *gateway.Config) {
		c.Kafka.Listen, c.Groups.MinSession, c.Groups.InitialDelay = ln.Addr().String(), 100*time.Millisecond, 100*time.Millisecond
	})
}

// ledger is what the consumers of a topic have seen.
type ledger struct {
	mu   sync.Mutex
	seen map[string]int // by value
	more chan struct{}
}

func (l *ledger) note(r *kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen[string(r.Value)]++
	select {
	case l.more <- struct{}{}:
	default:
	}
}

func (l *ledger) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.seen)
}

// worker is a consumer of the group g that commits what it has read.
type worker struct {
	*kgo.Client
	cut      atomic.Bool // its connections are dead
	moves    atomic.Int32
	mu       sync.Mutex
	conns    []net.Conn
	finished chan struct{}
}

func hire(t *testing.T, n *testenv.Node, l *ledger, opts ...kgo.Opt) *worker {
	t.Helper()
	w := &worker{finished: make(chan struct{})}
	moved := func(context.Context, *kgo.Client, map[string][]int32) { w.moves.Add(1) }
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(n.KafkaAddr()), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("log"), kgo.AutoCommitInterval(100 * time.Millisecond),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.Dialer(w.dial), kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.SessionTimeout(2 * time.Second), kgo.HeartbeatInterval(100 * time.Millisecond), kgo.RebalanceTimeout(5 * time.Second),
		kgo.OnPartitionsAssigned(moved), kgo.OnPartitionsRevoked(moved), kgo.OnPartitionsLost(moved),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }), kgo.RequestRetries(1000), kgo.MetadataMinAge(50 * time.Millisecond),
	}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	w.Client = cl
	go func() {
		defer close(w.finished)
		for {
			fs := cl.PollFetches(t.Context())
			if fs.IsClientClosed() || t.Context().Err() != nil {
				return
			}
			fs.EachRecord(l.note) // the client retries after closed connections and while the node is down
		}
	}()
	t.Cleanup(func() { // the node may be gone
		w.die()
		<-w.finished
	})
	return w
}

// dial waits for a node that is down. franz-go ends its session when a connection is refused; the
// Java client retries, and dial does the same.
func (w *worker) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	for {
		if w.cut.Load() {
			return nil, errors.New("this consumer is dead")
		}
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err == nil {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.conns = append(w.conns, c)
			return c, nil
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
			return nil, err
		}
	}
}

// leave ends the consumer as it should be.
func (w *worker) leave() {
	w.CloseAllowingRebalance()
	<-w.finished
}

// die stops the member without leaving the group.
func (w *worker) die() {
	w.cut.Store(true)
	w.mu.Lock()
	for _, c := range w.conns {
		_ = c.Close() // the client may have closed it
	}
	w.mu.Unlock()
	go w.leave() // the request never reaches the node
}

// seenBy waits for something that consumers bring about.
func seenBy(t *testing.T, l *ledger, what string, ok func() bool) {
	t.Helper()
	deadline := time.After(time.Minute)
	for !ok() {
		select {
		case <-l.more:
		case <-time.After(20 * time.Millisecond):
		case <-deadline:
			t.Fatalf("%s: not after a minute, with %d records seen", what, l.count())
		}
	}
}

// writer produces numbers until it is stopped, and returns how many.
func writer(t *testing.T, n *testenv.Node) (stop func() int) {
	t.Helper()
	cl := drive.Client(t, n, kgo.DefaultProduceTopic("log"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	ctx, cancel := context.WithCancel(t.Context())
	count, done := 0, make(chan error, 1)
	go func() {
		for ; ctx.Err() == nil; count++ {
			if err := cl.ProduceSync(t.Context(), &kgo.Record{Value: []byte(strconv.Itoa(count))}).FirstErr(); err != nil {
				done <- err
				return
			}
		}
		done <- nil
	}()
	return func() int {
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		return count
	}
}

// each writes a record to every partition, and returns how many.
func each(t *testing.T, n *testenv.Node, partitions int32, what string) int {
	t.Helper()
	cl := drive.Client(t, n, kgo.DefaultProduceTopic("log"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for p := range partitions {
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Partition: p, Value: fmt.Append(nil, what, " ", p)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	return int(partitions)
}

// neverBack watches the offsets that the group commits: none may go back (CH10).
func neverBack(t *testing.T, n *testenv.Node) (stop func()) {
	t.Helper()
	adm := kadm.NewClient(drive.Client(t, n))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		last := map[int32]int64{}
		for ctx.Err() == nil {
			os, err := adm.FetchOffsets(ctx, "g")
			if err != nil {
				continue
			}
			os.Each(func(o kadm.OffsetResponse) {
				if o.At < last[o.Partition] {
					t.Errorf("partition %d: committed %d after %d", o.Partition, o.At, last[o.Partition])
				}
				last[o.Partition] = o.At
			})
		}
	}()
	return func() { cancel(); <-done }
}

// TestGroupWhileMembersComeAndGo: one joins, one dies, one leaves, one is slow, while
// records are written. Nothing is left out, no commit goes back, and in the end the
// group has committed everything.
func TestGroupWhileMembersComeAndGo(t *testing.T) {
	for name, balancer := range map[string]kgo.GroupBalancer{"cooperative-sticky": kgo.CooperativeStickyBalancer(), "range": kgo.RangeBalancer()} {
		t.Run(name, func(t *testing.T) {
			n := grouping(t)
			n.CreateTopic("log", 6, nil)
			l := &ledger{seen: map[string]int{}, more: make(chan struct{}, 1)}
			some := func(what string) {
				had := l.count()
				seenBy(t, l, what, func() bool { return l.count() > had+200 })
			}
			stop, watched := writer(t, n), neverBack(t, n)
			first, second := hire(t, n, l, kgo.Balancers(balancer)), hire(t, n, l, kgo.Balancers(balancer))
			some("two members")
			hire(t, n, l, kgo.Balancers(balancer), kgo.OnPartitionsRevoked(func(ctx context.Context, cl *kgo.Client, _ map[string][]int32) {
				time.Sleep(500 * time.Millisecond)                                                   // it takes its time to give back what it had
				if err := cl.CommitUncommittedOffsets(ctx); err != nil && t.Context().Err() == nil { // at the end it is cut off
					t.Errorf("commit before giving partitions back: %v", err)
				}
			}))
			some("three members")
			first.die()
			some("one has died")
			last := hire(t, n, l, kgo.Balancers(balancer))
			some("another has come")
			second.leave()
			some("one has left")
			total := stop()
			seenBy(t, l, "everything", func() bool { return l.count() == total })
			adm := kadm.NewClient(drive.Client(t, n))
			seenBy(t, l, "everything is committed", func() bool {
				lag, err := adm.Lag(t.Context(), "g")
				return err == nil && lag["g"].Lag.Total() == 0 && len(lag["g"].Members) == 2 && last.moves.Load() > 0
			})
			watched()
		})
	}
}

// TestRestartsMoveNothing: the node is stopped and started, then killed and started, within the
// members' session timeout. No partition is revoked.
func TestRestartsMoveNothing(t *testing.T) {
	n := grouping(t)
	n.CreateTopic("log", 6, nil)
	l := &ledger{seen: map[string]int{}, more: make(chan struct{}, 1)}
	var ws []*worker
	for range 3 {
		ws = append(ws, hire(t, n, l, kgo.SessionTimeout(20*time.Second)))
	}
	stop := writer(t, n)
	seenBy(t, l, "three members consume", func() bool {
		return l.count() > 100 && ws[0].moves.Load() > 0 && ws[1].moves.Load() > 0 && ws[2].moves.Load() > 0
	})
	total := stop()
	seenBy(t, l, "everything", func() bool { return l.count() == total })
	was := generation(t, n)
	for i, again := range []func() *testenv.Node{n.Restart, func() *testenv.Node { return n.Kill() }, func() *testenv.Node { return n.Reopen(1) }} {
		before := [3]int32{ws[0].moves.Load(), ws[1].moves.Load(), ws[2].moves.Load()}
		n = again()
		total += each(t, n, 6, fmt.Sprint("after restart ", i))
		seenBy(t, l, "what came after the restart", func() bool { return l.count() == total })
		if after := [3]int32{ws[0].moves.Load(), ws[1].moves.Load(), ws[2].moves.Load()}; after != before {
			t.Errorf("restart %d: partitions moved: %v, then %v", i, before, after)
		}
	}
	if is := generation(t, n); is != was {
		t.Errorf("generation %s, then %s", was, is)
	}
}

// generation names the members and what each of them reads.
func generation(t *testing.T, n *testenv.Node) string {
	t.Helper()
	gs, err := kadm.NewClient(drive.Client(t, n)).DescribeGroups(t.Context(), "g")
	if err != nil || gs["g"].State != "Stable" {
		t.Fatalf("%+v, %v", gs, err)
	}
	out := ""
	for _, m := range gs["g"].Members {
		a, _ := m.Assigned.AsConsumer()
		out += fmt.Sprintln(m.MemberID, a.Topics)
	}
	return out
}

// TestStaticMemberComesBack: a consumer with an instance id is started again, and the
// others do not notice.
func TestStaticMemberComesBack(t *testing.T) {
	n := grouping(t)
	n.CreateTopic("log", 4, nil)
	l := &ledger{seen: map[string]int{}, more: make(chan struct{}, 1)}
	other, static := hire(t, n, l, kgo.SessionTimeout(20*time.Second)), hire(t, n, l, kgo.InstanceID("i"), kgo.SessionTimeout(20*time.Second))
	seenBy(t, l, "both have partitions", func() bool {
		gs, err := kadm.NewClient(drive.Client(t, n)).DescribeGroups(t.Context(), "g")
		return err == nil && gs["g"].State == "Stable" && len(gs["g"].Members) == 2 && len(gs.AssignedPartitions()["log"]) == 4 && other.moves.Load() > 0
	})
	moves := other.moves.Load()
	static.leave() // a static member sends no LeaveGroup
	hire(t, n, l, kgo.InstanceID("i"), kgo.SessionTimeout(20*time.Second))
	total := each(t, n, 4, "afterwards")
	seenBy(t, l, "both consume", func() bool { return l.count() == total })
	if got := other.moves.Load(); got != moves {
		t.Errorf("the other member was bothered %d times", got-moves)
	}
	admin := kadm.NewClient(drive.Client(t, n))
	if _, err := admin.LeaveGroup(t.Context(), kadm.LeaveGroup("g").InstanceIDs("i")); err != nil {
		t.Error(err)
	}
	seenBy(t, l, "an operator removed it", func() bool { return other.moves.Load() > moves })
}

// TestLeaderThatNeverAssigns holds its group up for its rebalance timeout, and no
// longer.
func TestLeaderThatNeverAssigns(t *testing.T) {
	n := grouping(t)
	n.CreateTopic("log", 2, nil)
	cl := drive.Client(t, n)
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis, req.ProtocolType = "g", 60_000, 1000, "consumer"
	p := kmsg.NewJoinGroupRequestProtocol()
	meta := kmsg.NewConsumerMemberMetadata()
	meta.Topics = []string{"log"}
	p.Name, p.Metadata = "range", meta.AppendTo(nil)
	req.Protocols = append(req.Protocols, p)
	for range 2 { // the first response has its member id
		resp, err := req.RequestWith(t.Context(), cl)
		if err != nil || resp.ErrorCode != 79 && resp.LeaderID != resp.MemberID {
			t.Fatalf("%+v, %v", resp, err)
		}
		req.MemberID = resp.MemberID
	}
	l := &ledger{seen: map[string]int{}, more: make(chan struct{}, 1)}
	hire(t, n, l, kgo.Balancers(kgo.RangeBalancer()), kgo.RebalanceTimeout(time.Second))
	total := each(t, n, 2, "for any consumer")
	seenBy(t, l, "the others go on", func() bool { return l.count() == total })
}
