package compat

// Each client's exactly-once copy job runs through each fault, with a sparse and a steady input.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/binary"
)

// A copyJob copies the two partitions of the topic "source" to the topic "copy". Its transactions stay
// open for seconds, and it exits after a fatal error.
type copyJob struct {
	name string
	// starter returns a function that starts the job, or resumes it after an exit.
	starter func(ecosystem) func() *process
}

func copyJobs() []copyJob {
	script := func(interpreter, file string) func(ecosystem) func() *process {
		return func(e ecosystem) func() *process {
			return func() *process { return e.start(interpreter, file, e.addr) }
		}
	}
	return []copyJob{
		{"Flink", flinkStarter},
		{"Streams", func(e ecosystem) func() *process {
			state := e.TempDir()
			return func() *process { return e.startJava("ecosystem", "../ecosystem/Copy.java", e.addr, state) }
		}},
		{"librdkafka", script("../python/.venv/bin/python", "../python/confluent_copy.py")},
		{"kafkajs", script("node", "../node/kafkajs_copy.js")},
	}
}

// checkpointInterval is longer than the drain of switchBriefly, and shorter than that of switchSlowly.
const checkpointInterval = 6 * time.Second

func flinkStarter(e ecosystem) func() *process {
	var job flinkJob
	var restore []string
	return func() *process {
		if job.process != nil && len(job.completeCheckpoints()) > 0 {
			restore = []string{restoreFrom(job.newestCheckpoint())}
		}
		job = e.flink(checkpointInterval.String(), append(restore, "copy.to=copy", "parallelism.default=2")...)
		return job.process
	}
}

// A copyFault begins while the records "b" and "c" are in an open transaction.
type copyFault struct {
	name     string
	settings map[string]*string // of both topics
	exits    int                // how often the job may exit
	inject   func(*copyRun)
}

func copyFaults() []copyFault {
	return []copyFault{
		{"switch", nil, 0, (*copyRun).switchBriefly},
		{"long drain", nil, 0, (*copyRun).switchSlowly},
		{"rolling restart", nil, 3, (*copyRun).restartEachNode},
		{"killed follower", nil, 0, (*copyRun).killFollower},
		{"bucket pause", objectFirst(), 0, (*copyRun).pauseBucket},
		{"loss before a commit", objectFirst(), 3, (*copyRun).loseAllButTheBucket},
		{"loss during a commit", objectFirst(), 3, (*copyRun).loseDuringCommit},
		{"loss and crash", objectFirst(), 3, func(r *copyRun) {
			r.awaitCommitted("c")
			r.job.signal(syscall.SIGKILL)
			r.loseAllButTheBucket()
		}},
	}
}

func TestCopyJobsAreExactlyOnce(t *testing.T) {
	skipOutsideCompat(t)
	runCopyJobs(t, func(string) bool { return true })
}

// TestClientsCopyExactlyOnce runs in `make clients`, which installs neither Flink nor Streams.
func TestClientsCopyExactlyOnce(t *testing.T) {
	if os.Getenv("STRANDLINE_TEST_CLIENTS") == "" {
		t.Skip("needs third-party clients; to run it: make clients")
	}
	cells := []string{"librdkafka/switch/sparse", "kafkajs/bucket pause/steady", "kafkajs/loss during a commit/sparse"}
	runCopyJobs(t, func(cell string) bool { return slices.Contains(cells, cell) })
}

func runCopyJobs(t *testing.T, selected func(cell string) bool) {
	t.Helper()
	for _, job := range copyJobs() {
		for _, fault := range copyFaults() {
			for _, input := range []string{"sparse", "steady"} {
				cell := job.name + "/" + fault.name + "/" + input
				if !selected(cell) {
					continue
				}
				t.Run(cell, func(t *testing.T) {
					t.Parallel()
					r := &copyRun{cluster: newCluster(t), exitsLeft: fault.exits}
					r.createOnAll("source", 2, fault.settings)
					r.createOnAll("copy", 1, fault.settings)
					r.awaitInSync()
					r.resume = job.starter(r.ecosystem)
					r.job = r.resume()
					r.copyThrough(fault, input == "steady")
				})
			}
		}
	}
}

// copyRun is one job on a cluster of its own.
type copyRun struct {
	*cluster
	job       *process
	resume    func() *process
	resumed   bool
	exitsLeft int

	rebuildAborted bool // a transaction, according to its report
	stranded       bool // Flink cannot resume, because that transaction belongs to its checkpoint
}

func (r *copyRun) copyThrough(fault copyFault, steady bool) {
	r.send(0, "a")
	r.awaitCommitted("a")
	stop := func() {}
	if steady {
		stop = r.feed()
	}
	r.send(0, "b", "c")
	r.read("copy", kgo.ReadUncommitted(), r.keepRunning, "c")
	r.Log("the fault begins")
	fault.inject(r)
	r.Log("the fault has ended")
	r.awaitCommitted("c") // before any further record, which would make Flink notice an abort
	stop()

	r.send(0, "d")
	r.send(1, "1:d")
	r.awaitCommitted("d", "1:d")
	r.compare()
}

// compare wants each partition of the source in the copy, or its beginning if the job is stranded.
func (r *copyRun) compare() {
	r.must(r.client.ProduceSync(r.ctx, &kgo.Record{Topic: "copy", Value: []byte("end")}).FirstErr())
	copied := r.read("copy", kgo.ReadCommitted(), nil, "end")
	copied = slices.DeleteFunc(copied, func(v string) bool { return v == "end" })
	source := r.read("source", kgo.ReadCommitted(), nil, "d", "1:d")
	for partition := range 2 {
		elsewhere := func(v string) bool { return strings.HasPrefix(v, "1:") != (partition == 1) }
		got := slices.DeleteFunc(slices.Clone(copied), elsewhere)
		want := slices.DeleteFunc(slices.Clone(source), elsewhere)
		if r.stranded {
			want = want[:min(len(got), len(want))]
		}
		if !slices.Equal(got, want) {
			r.Errorf("the copy of partition %d has %q, want %q", partition, got, want)
		}
	}
	r.Logf("copied %d of %d records", len(copied), len(source))
}

// send writes values to the source in one batch. Only those of partition 1 begin with "1:".
func (r *copyRun) send(partition int32, values ...string) {
	var records []*kgo.Record
	for _, v := range values {
		records = append(records, &kgo.Record{Topic: "source", Partition: partition, Value: []byte(v)})
	}
	producer := r.connect()
	defer producer.Close()
	r.must(producer.ProduceSync(r.ctx, records...).FirstErr())
}

// feed writes to both partitions until it is stopped. It ignores errors, because the copy is compared
// with what the source has.
func (r *copyRun) feed() (stop func()) {
	producer := r.connect()
	ctx, cancel := context.WithCancel(r.ctx)
	var feeding sync.WaitGroup
	feeding.Go(func() {
		for i, tick := int32(0), time.Tick(100*time.Millisecond); ctx.Err() == nil; i++ {
			record := &kgo.Record{Topic: "source", Partition: i % 2, Value: fmt.Appendf(nil, "%d:%d", i%2, i)}
			producer.Produce(r.ctx, record, nil)
			<-tick
		}
	})
	return func() {
		cancel()
		feeding.Wait()
		r.must(producer.Flush(r.ctx))
	}
}

func (r *copyRun) awaitCommitted(values ...string) {
	r.Helper()
	r.read("copy", kgo.ReadCommitted(), r.keepRunning, values...)
}

// read returns a topic's values once they include the awaited ones, or once goOn, if any, returns false.
func (r *copyRun) read(topic string, level kgo.IsolationLevel, goOn func() bool, awaited ...string) (got []string) {
	r.Helper()
	consumer := r.connect(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level))
	defer consumer.Close()
	for slices.ContainsFunc(awaited, func(v string) bool { return !slices.Contains(got, v) }) {
		if r.ctx.Err() != nil {
			r.Fatalf("%s has %q, and still lacks one of %q", topic, got, awaited)
		}
		if goOn != nil && !goOn() {
			break
		}
		ctx, cancel := context.WithTimeout(r.ctx, 200*time.Millisecond)
		consumer.PollFetches(ctx).EachRecord(func(record *kgo.Record) { got = append(got, string(record.Value)) })
		cancel()
	}
	return got
}

// keepRunning resumes the job if it has exited. It returns false if the job is stranded.
func (r *copyRun) keepRunning() bool {
	select {
	case <-r.job.done:
	default:
		return true
	}
	log := r.job.log.String()
	failedCommit := strings.Contains(log, "KafkaCommitter") && strings.Contains(log, "InvalidPidMappingException")
	if r.stranded = r.rebuildAborted && r.resumed && failedCommit; r.stranded {
		return false
	}
	r.exitsLeft--
	if r.exitsLeft < 0 {
		r.Fatal("the job exited more often than the fault allows")
	}
	r.Logf("the job exited, and its output ends with:\n%s", log[max(0, len(log)-1000):])
	r.job, r.resumed = r.resume(), true
	return true
}

// switchBriefly switches the output with a drain that ends before Flink's next checkpoint.
func (r *copyRun) switchBriefly() {
	r.Log(r.cli("topic", "switch", "copy", "--drain", "2s", "--wait", "--admin", r.nodes[0].Admin))
}

// switchSlowly gives Flink's second subtask a record during a drain. That subtask stalls the checkpoint
// for which the drain waits.
func (r *copyRun) switchSlowly() {
	drain := 2 * checkpointInterval
	command := r.start(binary.Build(r), "topic", "switch", "copy", "--drain", drain.String(), "--wait",
		"--admin", r.nodes[0].Admin)
	time.Sleep(time.Second) // no request shows that the first drain has begun
	r.send(1, "1:late")
	<-command.done
	r.Log(&command.log)
	if !command.cmd.ProcessState.Success() {
		r.Fatal("the switch failed")
	}
}

func (r *copyRun) restartEachNode() {
	for _, n := range r.nodes {
		r.must(n.Stop(r.ctx))
		r.serve(n)
		r.awaitInSync()
	}
}

// killFollower spares the coordinators of the group and the transactional ID "copy", so that a commit
// arrives and waits for the follower. The follower stays down.
func (r *copyRun) killFollower() {
	admin := kadm.NewClient(r.client)
	group := admin.FindGroupCoordinators(r.ctx, "copy")["copy"]
	txn := admin.FindTxnCoordinators(r.ctx, "copy")["copy"]
	r.must(errors.Join(group.Err, txn.Err))
	for _, n := range r.nodes[1:] {
		if n.id != group.NodeID && n.id != txn.NodeID {
			n.Kill()
			return
		}
	}
	r.Fatal("both followers are coordinators")
}

// pauseBucket lasts long enough to hold a commit for 7 s that begins 2 s into the pause.
func (r *copyRun) pauseBucket() {
	r.s3.Freeze(true)
	time.Sleep(9 * time.Second)
	r.s3.Freeze(false)
}

// loseDuringCommit strikes when the commit of "c" has succeeded but its response is still under way.
func (r *copyRun) loseDuringCommit() {
	for _, n := range r.nodes {
		n.link.DelayResponses(2 * time.Second)
	}
	r.awaitCommitted("c")
	r.loseAllButTheBucket()
}

func (r *copyRun) loseAllButTheBucket() {
	for _, n := range r.nodes {
		n.link.Reset()
		n.link.Freeze(true)
	}
	for _, n := range r.nodes {
		n.Kill()
	}
	for _, n := range r.nodes {
		r.must(os.RemoveAll(n.dir))
		n.link.DelayResponses(0)
		n.link.Reset()
		n.link.Freeze(false)
	}
	r.schema = "second"
	report := r.cli("rebuild", "--control", r.pg.URL(r.schema))
	r.rebuildAborted = strings.Contains(report, "open transaction")
	r.serve(r.nodes...)
}
