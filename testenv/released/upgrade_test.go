package released

import (
	"archive/zip"
	"bytes"
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/strandline-io/strandline/gateway"
)

// extract unpacks the fixture and returns its directory.
func extract(t *testing.T) string {
	t.Helper()
	archive, err := zip.OpenReader("testdata/node.zip")
	must(t, err)
	defer archive.Close()
	dir := t.TempDir()
	must(t, os.CopyFS(dir, archive))
	return dir
}

func TestReleasedDataOpens(t *testing.T) {
	for _, c := range []struct {
		state, mode string
		end         int64 // of the topic "tiered", whose last batch was not uploaded
	}{
		{"stopped", "open", 35},
		{"killed", "open", 40},
		{"stopped", "rebuild", 30},
		{"killed", "rebuild", 35},
		{"killed", "rebuild-in-place", 40},
	} {
		t.Run(c.state+"/"+c.mode, func(t *testing.T) {
			t.Parallel()
			dir := extract(t) + "/" + c.state
			rebuild := []string{"rebuild", "--data-dir", dir + "/data", "--bucket", "dir:" + dir + "/bucket"}
			switch c.mode {
			case "rebuild":
				must(t, os.RemoveAll(dir+"/data"))
				run(t, rebuild...)
			case "rebuild-in-place":
				run(t, append(rebuild, "--in-place")...)
			}
			n, p := serve(t, dir)
			n.checkFixture(c.end)
			if c.mode != "rebuild" {
				n.checkRecords("understated-local", 0, 10)
			}

			// A bucket with segments of both versions rebuilds too.
			n.fill("tiered", c.end, c.end+10)
			n.upload("tiered")
			must(t, p.Stop(t.Context()))
			must(t, os.RemoveAll(dir+"/data"))
			run(t, rebuild...)
			n, _ = serve(t, dir)
			n.checkRecords("tiered", 0, c.end+10)
		})
	}
}

// start opens the fixture in this process, with a shifted clock.
func start(t *testing.T, shift time.Duration, environ ...string) node {
	t.Helper()
	return startIn(t, extract(t)+"/stopped", shift, environ...)
}

func startIn(t *testing.T, dir string, shift time.Duration, environ ...string) node {
	t.Helper()
	loaded, err := gateway.Load(gateway.Sources{Environ: environ, Flags: map[string]string{
		"data-dir": dir + "/data", "bucket": "dir:" + dir + "/bucket", "groups-offsets-retention": "876000h",
		"kafka-listen": "127.0.0.1:0", "admin-listen": "127.0.0.1:0",
	}})
	must(t, err)
	n, err := gateway.Start(t.Context(), loaded.Config, gateway.Deps{Now: func() time.Time { return time.Now().Add(shift) }})
	must(t, err)
	t.Cleanup(func() { must(t, n.Stop(context.Background())) })
	return node{t, n.KafkaAddr(), n.AdminAddr()}
}

func TestReleasedDataOpensInTwentyYears(t *testing.T) {
	start(t, 20*365*24*time.Hour).checkFixture(35)
}

func TestReleasedUserAuthenticates(t *testing.T) {
	n := start(t, 0, "STRANDLINE_KAFKA_SASL=SCRAM-SHA-512")
	n.checkRecords("held", 0, 10, kgo.SASL(scram.Auth{User: "alice", Pass: password}.AsSha512Mechanism()))
}

func TestReleasedPolicyModuleRuns(t *testing.T) {
	start(t, 0).expect("policy explain trimmed "+extract(t)+"/keep.wasm", "older than the topic keeps")
}

func (n node) expect(command, want string) {
	n.t.Helper()
	if out := n.run(command); !strings.Contains(out, want) {
		n.t.Errorf("%s: want %q in:\n%s", command, want, out)
	}
}

func (n node) checkFixture(tieredEnd int64) {
	n.t.Helper()
	for topic, bounds := range map[string][2]int64{
		"tiered": {0, tieredEnd}, "trimmed": {3, 10}, "purged": {0, 5}, "compacted": {0, 10},
		"held": {0, 10}, "policy": {0, 10}, "missing-remote": {0, 10}, "understated-remote": {0, 10},
	} {
		n.run("topic retain " + topic)
		n.checkRecords(topic, bounds[0], bounds[1])
	}
	if out := n.run("topic list"); strings.Contains(out, "deleted") {
		n.t.Errorf("the deleted topic is back:\n%s", out)
	}
	n.expect("user list", "alice")
	n.expect("group describe billing", " 12 ")
	n.expect("topic config held", "strandline.legal.hold")
	n.expect("policy status policy", "keep@0.1.0")
	n.expect("policy explain policy", "nothing to do")
}

// checkRecords checks that partition 0 holds exactly the fixture's records in [from, end).
func (n node) checkRecords(topic string, from, end int64, opts ...kgo.Opt) {
	t := n.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(n.kafka), kgo.ConsumeTopics(topic))...)
	must(t, err)
	defer cl.Close()
	starts, err := kadm.NewClient(cl).ListStartOffsets(ctx, topic)
	must(t, err)
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, topic)
	must(t, err)
	if s, e := starts[topic][0].Offset, ends[topic][0].Offset; s != from || e != end {
		t.Fatalf("%s has offsets [%d,%d), want [%d,%d)", topic, s, e, from, end)
	}
	for next := from; next < end; {
		fetches := cl.PollFetches(ctx)
		must(t, fetches.Err())
		for _, r := range fetches.Records() {
			want := fixtureRecord(topic, next)
			if r.Offset != next || r.Timestamp.UnixMilli() != want.Timestamp || !bytes.Equal(r.Key, want.Key) ||
				!bytes.Equal(r.Value, want.Value) || len(r.Headers) != 1 || string(r.Headers[0].Value) != topic {
				t.Fatalf("%s: got %+v, want %+v", topic, r, want)
			}
			next++
		}
	}
}
