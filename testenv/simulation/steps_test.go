package simulation

// Steps for scenarios that choose their own records, replicas and leaders. A step that fails ends the
// calling goroutine, as t.Fatal does.

import (
	"fmt"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	owner "github.com/strandline-io/strandline/tiers/partition"
)

// The acks of a produce request.
const (
	acksLeader = 1
	acksAll    = -1
)

// directed runs play with the three nodes of a cluster that has no topics and the settings of manual.
func directed(t *testing.T, play func(w *world, a, b, c *machine)) {
	t.Helper()
	directedAfter(t, func(*world) {}, play)
}

// directedAfter is directed for a world that prepare changes before its nodes start.
func directedAfter(t *testing.T, prepare func(*world), play func(w *world, a, b, c *machine)) {
	t.Helper()
	scenarioAfter(t, 0, func(w *world) { w.tune = manual; prepare(w) }, nil, func(w *world) {
		play(w, w.machines[0], w.machines[1], w.machines[2])
	})
}

// intercepting prepares a world in which f changes the dependencies of each process.
func intercepting(f func(*machine, *gateway.Deps)) func(*world) {
	return func(w *world) { w.intercept = f }
}

// manual leaves elected leaders in place, keeps lagging replicas in sync, and uploads nothing at a stop.
func manual(c *gateway.Config) {
	c.Cluster.BalanceDelay, c.Cluster.ReplicaLag, c.UploadOnStop = 0, time.Hour, false
}

// require ends the scenario unless ok holds. It also does so if the run has already failed.
func (w *world) require(ok bool, format string, args ...any) {
	if !ok {
		w.fail("%s: %s", callers(), fmt.Sprintf(format, args...))
	}
	if w.ctx.Err() != nil {
		runtime.Goexit()
	}
}

// callers lists the lines of the scenario that led to the current step, outermost first.
func callers() string {
	var lines []string
	for skip := 0; ; skip++ {
		_, file, line, ok := runtime.Caller(skip)
		if !ok {
			slices.Reverse(lines)
			return strings.Join(lines, " > ")
		}
		name := filepath.Base(file)
		if strings.HasSuffix(name, "_test.go") && name != "steps_test.go" && name != "scenario_test.go" {
			lines = append(lines, fmt.Sprint(name, ":", line))
		}
	}
}

func (w *world) must(err error) { w.require(err == nil, "%v", err) }

// equal compares the printed forms of two values.
func (w *world) equal(got, want any) {
	w.require(fmt.Sprint(got) == fmt.Sprint(want), "got %v, want %v", got, want)
}

// retry repeats try until it succeeds. Unlike eventually, it ends the scenario after a violation, and
// its first pauses are short.
func (w *world) retry(what string, try func() error) {
	deadline := time.Now().Add(patience)
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		err := try()
		w.require(err == nil || time.Now().Before(deadline), "%s: not within %s: %v", what, patience, err)
		if err == nil {
			return
		}
		w.sleep(pause)
	}
}

// awaitEqual waits until get returns a value with the printed form of want.
func (w *world) awaitEqual(what string, get func() any, want any) {
	w.retry(what, func() error {
		if got := get(); fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
}

// await waits until ok holds.
func (w *world) await(what string, ok func() bool) {
	w.awaitEqual(what, func() any { return ok() }, true)
}

// Nodes.

func (m *machine) nodeID() tiers.NodeID { return tiers.NodeID(m.id) }

func nodeIDs(machines []*machine) (ids []tiers.NodeID) {
	for _, m := range machines {
		ids = append(ids, m.nodeID())
	}
	return ids
}

// running returns the machine's node, or nil if it is down or still starting.
func (m *machine) running() *gateway.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.process == nil {
		return nil
	}
	return m.process.node.Load()
}

// broker returns the broker of a running node, for state that no API shows.
func (m *machine) broker() *broker.Broker {
	node := m.running()
	m.w.require(node != nil, "%s is not running", m.name)
	return node.Broker()
}

// stopNodes stops nodes cleanly, one after another. They stay down until startNodes.
func (w *world) stopNodes(machines ...*machine) {
	for _, m := range machines {
		w.note("stopping %s", m.name)
		w.require(m.release == nil, "%s is already down", m.name)
		m.release = restart(w, m)
	}
}

// crashNodes kills nodes at the same instant. They stay down until startNodes.
func (w *world) crashNodes(machines ...*machine) { w.killNodes((*mem.FS).KillCopy, machines...) }

// killNodes is crashNodes with a choice of what is left of the disks. A power failure leaves a SyncedCopy.
func (w *world) killNodes(left func(*mem.FS) *mem.FS, machines ...*machine) {
	for _, m := range machines {
		w.note("killing %s", m.name)
		w.require(m.release == nil, "%s is already down", m.name)
		m.release = m.hold()
		m.crash(left)
	}
}

// wipeNodes gives empty disks to nodes that are down.
func (*world) wipeNodes(machines ...*machine) {
	for _, m := range machines {
		m.crash(emptyDisk)
	}
}

// startNodes starts nodes that stopNodes or crashNodes took down, and waits until they are running.
func (w *world) startNodes(machines ...*machine) {
	for _, m := range machines {
		w.note("starting %s", m.name)
		w.require(m.release != nil, "%s was not taken down by stopNodes or crashNodes", m.name)
		m.release()
		m.release = nil
		m.supervise()
	}
	for _, m := range machines {
		w.await("the start of "+m.name, func() bool { return m.running() != nil })
	}
}

// ask sends one request to m and returns the response.
func ask[R kmsg.Response](m *machine, req kmsg.Request) R {
	c := m.w.newClient()
	defer c.close()
	resp, err := send[R](c, m.id, requestTimeout, req)
	m.w.must(err)
	return resp
}

// Partitions.

// createOn creates a topic with one partition, which the first of its replicas leads.
func (w *world) createOn(name string, configs settings, replicas ...*machine) *partition {
	return w.createAssigned(name, configs, replicas)[0]
}

// createAssigned creates a topic with one partition for each list of replicas. Unlike create, it adds
// no settings, and the checker does not read the topic at the end.
func (w *world) createAssigned(name string, configs settings, replicas ...[]*machine) (created []*partition) {
	request := broker.CreateTopic{
		Name: name, Partitions: -1, Replication: -1,
		Assignment: map[int32][]tiers.NodeID{}, Configs: map[string]*string{},
	}
	for key, value := range configs {
		request.Configs[key] = &value
	}
	kind := &topic{name: name, partitions: int32(len(replicas)), replicas: int16(len(replicas[0])), settings: configs}
	for index := range kind.partitions {
		request.Assignment[index] = nodeIDs(replicas[index])
		created = append(created, newPartition(w, kind, index))
	}
	_, err := replicas[0][0].broker().CreateTopic(w.ctx, request)
	w.must(err)
	for _, p := range created {
		w.awaitLeader(p)
	}
	return created
}

func (p *partition) row() control.Partition {
	_, row := p.w.row(p)
	return row
}

func (p *partition) id() tiers.PartitionID {
	t, _ := p.w.row(p)
	return tiers.PartitionID{Topic: t.ID, Index: p.index}
}

// awaitLeader waits until the leader in the partition's row serves it, and returns that replica.
func (w *world) awaitLeader(p *partition) (o *owner.Owner) {
	w.retry("a leader of "+p.String(), func() (err error) {
		row, node := p.row(), w.leaderOf(p).running()
		if node == nil {
			return fmt.Errorf("the leader is not running: %+v", row)
		}
		if o, err = node.Broker().Owner(p.topic.name, p.index); err != nil {
			return err
		}
		if epoch := o.Identity().Epoch; epoch != row.Epoch {
			return fmt.Errorf("the leader is still in epoch %d: %+v", epoch, row)
		}
		return o.View().Err
	})
	return o
}

// awaitInSync waits until exactly these replicas are in sync.
func (w *world) awaitInSync(p *partition, replicas ...*machine) {
	inSync := func() any { return slices.Sorted(slices.Values(p.row().InSync)) }
	w.awaitEqual("the in-sync replicas of "+p.String(), inSync, slices.Sorted(slices.Values(nodeIDs(replicas))))
}

// elect waits until m is in sync, makes it the leader in a new epoch, and waits until it serves.
// Unless the nodes have the settings of manual, the controller may soon undo the election.
func (w *world) elect(p *partition, m *machine) {
	w.await(m.name+" to be in sync", func() bool { return slices.Contains(p.row().InSync, m.nodeID()) })
	w.must(w.storeElection(p, m, false))
	w.awaitLeader(p)
	w.equal(p.row().Leader, m.id)
}

// failOver kills the in-sync replicas, starts another replica, and requests its unclean election.
func (w *world) failOver(p *partition, to *machine, from ...*machine) {
	w.crashNodes(from...)
	w.startNodes(to)
	w.await("the unclean election of "+to.name, func() bool {
		w.electUnclean(p, to)
		return w.leaderOf(p) == to
	})
	w.awaitLeader(p)
}

// storeElection commits an election to the database, bypassing the controller and all faults. Nodes
// that are down leave the in-sync replicas.
func (w *world) storeElection(p *partition, m *machine, unclean bool) error {
	w.note("electing %s for %s", m.name, p)
	election := control.Election{Partition: p.id(), Leader: m.nodeID(), Unclean: unclean}
	for _, other := range w.machines {
		if other.running() == nil {
			election.Without = append(election.Without, other.nodeID())
		}
	}
	_, err := w.database.Load().Elect(w.ctx, w.sessionOf(m), election)
	return err
}

// sessionOf returns the last session that m has opened.
func (w *world) sessionOf(m *machine) control.Session {
	registered, err := w.database.Load().Nodes(w.ctx)
	w.must(err)
	i := slices.IndexFunc(registered, func(n control.NodeInfo) bool { return n.ID == m.nodeID() })
	return control.Session{Node: m.nodeID(), Epoch: registered[i].Epoch}
}

// uploadAll rolls the active segment, and waits until the bucket has the offsets below end.
func (w *world) uploadAll(p *partition, end tiers.Offset) {
	var rolled *owner.Owner
	w.awaitEqual("the uploads of "+p.String(), func() any {
		leader := w.awaitLeader(p)
		if leader != rolled && leader.Roll(w.ctx) == nil { // a new leader has its own active segment
			rolled = leader
		}
		return leader.View().RemoteEnd
	}, end)
}

// Records. The checker does not know them, so these steps are for topics from createOn.

// numbered returns n distinct values.
func numbered(name string, n int) (values []string) {
	for i := range n {
		values = append(values, fmt.Sprint(name, " ", i))
	}
	return values
}

func batchOf(values ...string) []byte {
	records := make([]batch.Record, len(values))
	for i, v := range values {
		records[i] = batch.Record{Offset: tiers.Offset(i), Timestamp: time.Now().UnixMilli(), Value: []byte(v)}
	}
	encoded, err := batch.Builder{ProducerID: -1}.Build(records)
	if err != nil {
		panic(err)
	}
	return encoded
}

// produceOn sends one batch to m, once, and returns its base offset or the error in the response.
func (*world) produceOn(m *machine, p *partition, acks int16, values ...string) (int64, error) {
	part := kmsg.ProduceRequestTopicPartition{Partition: p.index, Records: batchOf(values...)}
	result := ask[*kmsg.ProduceResponse](m, &kmsg.ProduceRequest{
		Version: 9, Acks: acks, TimeoutMillis: 1000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: p.topic.name, Partitions: []kmsg.ProduceRequestTopicPartition{part}}},
	}).Topics[0].Partitions[0]
	return result.BaseOffset, kerr.ErrorForCode(result.ErrorCode)
}

// produce waits for a leader, which must acknowledge each value in a batch of its own with acks=all.
// After a replica crashes, call awaitInSync first. The checker does not know these records.
func (w *world) produce(p *partition, values ...string) {
	w.require(!slices.Contains(w.partitions, p), "%s belongs to the checker; use startProducers or createOn", p)
	for _, v := range values {
		w.awaitLeader(p)
		_, err := w.produceOn(w.leaderOf(p), p, acksAll, v)
		w.must(err)
	}
}

// fetchRequest returns a consumer's request for the records from an offset. It does not wait for any.
func fetchRequest(p *partition, from int64) *kmsg.FetchRequest {
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.FetchOffset, part.PartitionMaxBytes = p.index, from, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.SessionEpoch = 16, -1
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: p.id().Topic, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	return req
}

// listOffsetsRequest returns a consumer's request for the earliest or the latest offset.
func listOffsetsRequest(p *partition, which int64) *kmsg.ListOffsetsRequest {
	part := kmsg.ListOffsetsRequestTopicPartition{Partition: p.index, CurrentLeaderEpoch: -1, Timestamp: which}
	return &kmsg.ListOffsetsRequest{Version: 6, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
		Topic: p.topic.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{part},
	}}}
}

// consume reads a partition from its leader, from the log start offset until it has n records and has
// reached the high watermark. It returns the records in the format of atOffsets.
func (w *world) consume(p *partition, n int) (records []string) {
	next := int64(-1)
	w.retry("reading "+p.String(), func() error {
		w.awaitLeader(p)
		if next < 0 {
			start := ask[*kmsg.ListOffsetsResponse](w.leaderOf(p), listOffsetsRequest(p, earliest)).Topics[0].Partitions[0]
			if start.ErrorCode != 0 {
				return kerr.ErrorForCode(start.ErrorCode)
			}
			next = start.Offset
		}
		result := ask[*kmsg.FetchResponse](w.leaderOf(p), fetchRequest(p, next)).Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(result.ErrorCode); err != nil {
			w.require(kerr.IsRetriable(err), "fetch of %s at offset %d: %v", p, next, err)
			return err
		}
		got, end, err := decode(result.RecordBatches, next)
		w.must(err)
		for _, offset := range slices.Sorted(maps.Keys(got)) { // a gap can span a billion offsets
			if offset >= next {
				records = append(records, atOffsets(offset, string(got[offset].Value))...)
			}
		}
		next = max(next, end)
		if len(records) < n || next < result.HighWatermark {
			return fmt.Errorf("%d of %d records up to offset %d: %q", len(records), n, next, records)
		}
		return nil
	})
	return records
}

// atOffsets describes records with these values at consecutive offsets.
func atOffsets(first int64, values ...string) (records []string) {
	for i, v := range values {
		records = append(records, fmt.Sprint(first+int64(i), ": ", v))
	}
	return records
}

// wantRecords checks that a consumer reads exactly these runs of records, each from atOffsets.
func (w *world) wantRecords(p *partition, runs ...[]string) {
	want := slices.Concat(runs...)
	got := w.consume(p, len(want))
	w.require(slices.Equal(got, want), "%s holds %q, want %q", p, got, want)
}

// wantValues checks that a consumer reads exactly these values, from offset 0.
func (w *world) wantValues(p *partition, values ...string) { w.wantRecords(p, atOffsets(0, values...)) }
