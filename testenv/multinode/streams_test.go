package multinode

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

// wordCount runs a Kafka Streams application with exactly_once_v2, and knows the counts that it must
// reach.
type wordCount struct {
	*rig
	want map[string]int
	kill func()

	random   *rand.Rand
	settings []string // of the application, as NAME=VALUE
}

// launch starts the application without local state. Its internal topics are object-first.
func (w *wordCount) launch() {
	classpath, err := os.ReadFile("../clients/ecosystem/classpath")
	w.must(err)
	seeds := w.nodes[1].kafka + "," + w.nodes[2].kafka + "," + w.nodes[3].kafka
	cmd := exec.CommandContext(w.t.Context(), "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", strings.TrimSpace(string(classpath)),
		"../clients/ecosystem/WordCount.java", seeds, w.t.TempDir(),
		"processing.guarantee=exactly_once_v2", "topic.diskless.enable=true")
	cmd.Args = append(cmd.Args, w.settings...)
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	binary.DieWithParent(cmd)
	w.must(cmd.Start())
	kill := func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
	w.kill = kill
	w.t.Cleanup(func() {
		if kill(); w.t.Failed() {
			w.t.Logf("the application's log:\n%s", &log)
		}
	})
}

// feed produces lines of random words, in several requests.
func (w *wordCount) feed(requests int) {
	c := w.client()
	defer c.Close()
	for range requests {
		var records []*kgo.Record
		for i := range int32(30) {
			a, b := fmt.Sprint("w", w.random.IntN(20)), fmt.Sprint("w", w.random.IntN(20))
			w.want[a]++
			w.want[b]++
			records = append(records, &kgo.Record{Topic: "lines", Partition: i % 3, Value: []byte(a + " " + b)})
		}
		w.must(c.ProduceSync(w.ctx(), records...).FirstErr())
	}
}

// awaitExact reads the committed counts until they are complete. They must rise and never overshoot.
func (w *wordCount) awaitExact() {
	w.t.Helper()
	c := w.client(kgo.ConsumeTopics("counts"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer c.Close()
	ctx, cancel := context.WithTimeout(w.t.Context(), 2*patience)
	defer cancel()
	for got, exact := map[string]int{}, 0; exact < len(w.want); {
		for _, r := range c.PollFetches(ctx).Records() {
			word, digits, _ := strings.Cut(string(r.Value), "=")
			n, _ := strconv.Atoi(digits)
			if n <= got[word] || n > w.want[word] {
				w.t.Fatalf("%s has the count %d after %d, and occurs %d times", word, n, got[word], w.want[word])
			}
			if got[word] = n; n == w.want[word] {
				exact++
			}
		}
		if ctx.Err() != nil {
			w.t.Fatalf("the counts are %v, want %v", got, w.want)
		}
	}
}

func skipWithoutStreams(t *testing.T) {
	t.Helper()
	if os.Getenv("STRANDLINE_TEST_COMPAT") == "" {
		t.Skip("needs a JDK and minutes; to run it: make compat")
	}
}

// The input is switched while the application runs, nodes and the application are killed, and then
// every disk and the database are lost.
func TestStreamsCountsExactlyOnce(t *testing.T) {
	skipWithoutStreams(t)
	w := &wordCount{rig: newRig(t), want: map[string]int{}}
	w.random = rand.New(rand.NewPCG(1, 1))
	w.start(1, 2, 3)
	w.create("lines", spread())
	w.create("counts", spread(), "diskless.enable=true")
	w.launch()
	w.feed(5)
	w.awaitExact()
	w.await("lines", healthy)
	w.cli("topic", "switch", "lines", "--admin", w.nodes[1].Admin)
	killIn := w.random.IntN(3) // the round in which the application is killed too
	for round := range 3 {
		w.feed(1 + w.random.IntN(10))
		victim := 1 + w.random.Int32N(3)
		w.nodes[victim].Kill()
		w.feed(1 + w.random.IntN(5))
		if round == killIn {
			w.kill()
			w.launch()
		}
		w.start(victim)
	}
	w.await("lines", func(p control.Partition) bool { return p.Seal.Phase == seal.Phase2 })
	w.awaitExact()
	w.feed(5 + w.random.IntN(5)) // the loss strikes while these are being counted
	w.wipe(1, 2, 3)
	w.kill()
	w.useSchema("second")
	w.cli("rebuild", "--control", w.pg.URL(w.schema))
	w.start(1, 2, 3)
	w.launch()
	w.feed(5)
	w.awaitExact()
}

// countBeyondABackup returns a killed cluster on MinIO, whose application has counted more lines since a backup. It
// also returns the backup's URL, and the counts at that time.
func countBeyondABackup(t *testing.T) (w *wordCount, backup string, backedUp map[string]int) {
	t.Helper()
	skipWithoutStreams(t)
	minio := s3srv.StartProduct(t, s3srv.MinIO)
	target := minio.Bucket(t)
	w = &wordCount{want: map[string]int{}, random: rand.New(rand.NewPCG(1, 1))}
	// The application purges its repartition topic, and a group can only move back to what is left of it.
	w.settings = []string{"repartition.purge.interval.ms=3600000"}
	w.rig = newRig(t, "TARGET_AWS_ACCESS_KEY_ID="+target.AccessKey, "TARGET_AWS_SECRET_ACCESS_KEY="+target.SecretKey)
	w.useBucket(minio.Bucket(t))
	w.start(1, 2, 3)
	w.create("lines", spread(), "diskless.enable=true")
	w.create("counts", spread(), "diskless.enable=true")
	w.launch()
	w.feed(5)
	w.awaitExact()
	backup, backedUp = target.URL("s3", ""), maps.Clone(w.want)
	w.cli("bucket", "copy", w.bucket, backup)
	w.feed(5)
	w.awaitExact()
	w.kill()
	w.stop(1, 2, 3) // an object-first record reaches the disks only after its acknowledgement
	w.useBucket(minio.Bucket(t))
	return w, backup, backedUp
}

// recoverFrom recovers into a new database, and starts the nodes on the backup.
func (w *wordCount) recoverFrom(backup string, args ...string) (plan gateway.RecoveryPlan) {
	w.useSchema("second")
	args = append(args, "--control", w.pg.URL(w.schema), "--backup", backup, "--yes", "--json")
	w.must(json.Unmarshal([]byte(w.cli(append([]string{"recover"}, args...)...)), &plan))
	w.env = append(w.env, "STRANDLINE_BUCKET="+plan.Bucket)
	w.start(1, 2, 3)
	w.eventually(func() error {
		_, err := w.run("status", "--check", w.at(1))
		return err
	})
	return plan
}

func TestStreamsCountsAfterLosingOnlyTheBucket(t *testing.T) {
	w, backup, backedUp := countBeyondABackup(t)
	plan := w.recoverFrom(backup, "--previous-control", w.pg.URL(w.schema))
	// The command cannot see whether the disks have the results, so the group returns to the backup's offsets. The
	// words since then are counted again from the repartition topic, and once more from the lines.
	w.equal("the groups that move back", plan.Rebuild.Kept.Groups, []string{"wordcount"})
	for word := range w.want {
		w.want[word] += 2 * (w.want[word] - backedUp[word])
	}
	w.launch()
	w.feed(5)
	w.awaitExact()
}

func TestStreamsCountsAfterLosingAllButTheBackup(t *testing.T) {
	w, backup, backedUp := countBeyondABackup(t)
	w.wipe(1, 2, 3)
	w.recoverFrom(backup)
	w.want = backedUp
	w.launch()
	w.feed(5)
	w.awaitExact()
}
