package released

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/testenv/pgsrv"
)

// extract unpacks a fixture, such as "0.2.0/node", and returns its directory.
func extract(t *testing.T, fixture string) string {
	t.Helper()
	archive, err := zip.OpenReader("testdata/" + fixture + ".zip")
	must(t, err)
	defer archive.Close()
	dir := t.TempDir()
	must(t, os.CopyFS(dir, archive))
	return dir
}

func rebuildArgs(dir string, more ...string) []string {
	return append([]string{"rebuild", "--data-dir", dir + "/data", "--bucket", "dir:" + dir + "/bucket"}, more...)
}

func TestReleasedDataOpens(t *testing.T) {
	for _, release := range releases {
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
			t.Run(release+"/"+c.state+"/"+c.mode, func(t *testing.T) {
				t.Parallel()
				dir := extract(t, release+"/node") + "/" + c.state
				switch c.mode {
				case "rebuild":
					must(t, os.RemoveAll(dir+"/data"))
					run(t, rebuildArgs(dir)...)
				case "rebuild-in-place":
					run(t, rebuildArgs(dir, "--in-place")...)
				}
				n, p := serve(t, dir, fixtureSettings...)
				n.resumeDeletion(c.mode != "open" && (c.state == "killed" || !hasLevel4(release)))
				n.checkFixture(release, c.end)
				if c.mode != "rebuild" {
					n.checkLocalRecords(release, c.state)
				}

				// A bucket with objects of both versions rebuilds too.
				n.extend(release, c.end)
				n.restorePending(release, c.mode != "rebuild")
				must(t, p.Stop(t.Context()))
				must(t, os.RemoveAll(dir+"/data"))
				run(t, rebuildArgs(dir)...)
				n, _ = serve(t, dir)
				n.resumeDeletion(!hasLevel4(release))
				n.checkExtended(release, c.end)
			})
		}
	}
}

func TestReleasedClusterOpens(t *testing.T) {
	for _, release := range releases[1:] { // 0.1.0 had no clusters
		for mode, end := range map[string]int64{"open": 35, "rebuild": 30, "rebuild-in-place": 35} {
			t.Run(release+"/"+mode, func(t *testing.T) {
				t.Parallel()
				openCluster(t, release, mode, end)
			})
		}
	}
}

func openCluster(t *testing.T, release, mode string, end int64) {
	t.Helper()
	dir, url := extract(t, release+"/cluster"), pgsrv.Start(t).URL("strandline")
	switch mode {
	case "open":
		dump, err := os.ReadFile(dir + "/control.sql")
		must(t, err)
		db, err := pgx.Connect(t.Context(), url)
		must(t, err)
		_, err = db.Exec(t.Context(), string(dump))
		must(t, errors.Join(err, db.Close(t.Context())))
	case "rebuild":
		must(t, errors.Join(os.RemoveAll(dir+"/data-1"), os.RemoveAll(dir+"/data-2"), os.RemoveAll(dir+"/data-3")))
		run(t, rebuildArgs(dir, "--control", url)...)
	default:
		run(t, rebuildArgs(dir, "--control", url, "--in-place")...)
	}
	n, _ := serveCluster(t, dir, url, fixtureSettings...)
	n.resumeDeletion(mode != "open")
	n.checkFixture(release, end)
	if mode != "rebuild" {
		n.run("topic roll keyed-local") // each replica compacts on its own, and the leader may be another
		n.await("topic compact keyed-local")
		n.checkLocalRecords(release, "stopped")
	}
	if mode == "rebuild-in-place" && levelOf[release] == 2 {
		n.abortOrphans()
	}
	if mode == "open" {
		n.expect("cluster status", "online, drained")
	}
	n.extend(release, end)
	n.restorePending(release, mode != "rebuild")
	n.checkExtended(release, end)
}

// start opens the fixture of 0.1.0 in this process.
func start(t *testing.T) node {
	t.Helper()
	return startIn(t, extract(t, "0.1.0/node")+"/stopped", 0)
}

// startIn opens a fixture in this process, with a shifted clock.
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
	for _, release := range releases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			dir := extract(t, release+"/node") + "/stopped"
			startIn(t, dir, 20*365*24*time.Hour, fixtureSettings...).checkFixture(release, 35)
		})
	}
}

func TestReleasedUserAuthenticates(t *testing.T) {
	alice := kgo.SASL(scram.Auth{User: "alice", Pass: password}.AsSha512Mechanism())
	const sasl = "STRANDLINE_KAFKA_SASL=SCRAM-SHA-512"
	startIn(t, extract(t, "0.1.0/node")+"/stopped", 0, sasl).checkRecords("held", 0, 10, alice)

	for _, release := range releases[1:] { // 0.1.0 had no ACLs
		n := startIn(t, extract(t, release+"/node")+"/stopped", 0, append(fixtureSettings, sasl)...)
		n.checkRecords("held", 0, 10, alice)
		cl := n.client(alice)
		_, err := kadm.NewClient(cl).ListEndOffsets(t.Context(), "tiered")
		cl.Close()
		if !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("%s: a topic without an ACL: %v", release, err)
		}
	}
}

func TestReleasedPolicyModuleRuns(t *testing.T) {
	for _, release := range releases {
		reason := "older than the retention time"
		if release == "0.1.0" {
			reason = "older than the topic keeps"
		}
		dir := extract(t, release+"/node")
		startIn(t, dir+"/stopped", 0).expect("policy explain trimmed "+dir+"/keep.wasm", reason)
	}
}

func (n node) expect(command, want string) {
	n.t.Helper()
	if out := n.run(command); !strings.Contains(out, want) {
		n.t.Errorf("%s: want %q in:\n%s", command, want, out)
	}
}

// checkFixture checks everything that the fixture of a release has in the bucket.
func (n node) checkFixture(release string, tieredEnd int64) {
	n.t.Helper()
	for topic, bounds := range map[string][2]int64{
		"tiered": {0, tieredEnd}, "trimmed": {3, 10}, "purged": {0, 5}, "compacted": {0, 10},
		"held": {0, 10}, "policy": {0, 10},
	} {
		n.retain(topic)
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
	if release == "0.1.0" {
		for _, topic := range []string{"missing-remote", "understated-remote"} {
			n.retain(topic)
			n.checkRecords(topic, 0, 10)
		}
		return
	}
	n.checkRecords("switched", 0, 20)
	n.checkRecords("object-first", 0, 20)
	n.expect("topic switch switched --status", "phase-2")
	n.checkOffsets("keyed", 0, 10, []int64{6, 7, 8, 9})
	n.checkOffsets("keyed-erased", 0, 10, []int64{6, 8, 9})
	n.checkACLs()
	if hasLevel2(release) {
		n.checkLevel2()
	}
	if hasLevel3(release) {
		n.checkLevel3()
	}
	if hasLevel4(release) {
		n.checkLevel4()
	}
	if hasRewritten(release) {
		n.checkRewritten()
	}
}

func (n node) checkACLs() {
	n.t.Helper()
	cl := n.client()
	defer cl.Close()
	all := kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Allow().AllowHosts().Deny().DenyHosts().Operations()
	found, err := kadm.NewClient(cl).DescribeACLs(n.t.Context(), all)
	must(n.t, err)
	want := kadm.DescribedACL{
		Principal: "User:alice", Host: "*", Type: kmsg.ACLResourceTypeTopic, Name: "held",
		Pattern: kadm.ACLPatternLiteral, Operation: kadm.OpRead, Permission: kmsg.ACLPermissionTypeAllow,
	}
	if len(found) != 1 || !slices.Equal(found[0].Described, kadm.DescribedACLs{want}) {
		n.t.Errorf("the ACLs are %+v", found)
	}
}

// checkLocalRecords checks the records that the fixture of a release has only on disk.
func (n node) checkLocalRecords(release, state string) {
	n.t.Helper()
	if release == "0.1.0" {
		n.checkRecords("understated-local", 0, 10)
		return
	}
	n.checkOffsets("keyed-local", 0, 10, []int64{6, 7, 8, 9})
	for i := 0; state == "killed" && i < journaledTopics; i++ {
		n.checkRecords(fmt.Sprint("journaled-", i), 0, batchRecords)
	}
}

// extend appends to the fixture of a release, and runs its compaction policy on new records.
func (n node) extend(release string, tieredEnd int64) {
	n.t.Helper()
	n.fill("tiered", tieredEnd, tieredEnd+10)
	n.upload("tiered")
	if release == "0.1.0" {
		return
	}
	n.fill("switched", 20, 25)
	n.fill("object-first", 20, 25)
	n.fill("keyed-erased", 10, 15)
	n.upload("keyed-erased")
	n.await("topic compact keyed-erased")
	if hasLevel2(release) {
		n.finishLevel2()
	}
	if hasLevel3(release) {
		n.finishLevel3()
	}
	if hasLevel4(release) {
		n.finishLevel4()
	}
	if hasRewritten(release) {
		n.finishRewritten()
	}
}

func (n node) checkExtended(release string, tieredEnd int64) {
	n.t.Helper()
	n.checkRecords("tiered", 0, tieredEnd+10)
	if release != "0.1.0" {
		n.checkRecords("switched", 0, 25)
		n.checkRecords("object-first", 0, 25)
		n.checkOffsets("keyed-erased", 0, 15, []int64{12, 13, 14})
	}
	if hasLevel2(release) {
		n.checkFinishedLevel2()
		n.expect("cluster status", fmt.Sprint("format level: ", levelOf[release]))
	}
	if hasLevel3(release) {
		n.checkFinishedLevel3()
	}
	if hasLevel4(release) {
		n.checkFinishedLevel4()
	}
	if hasRewritten(release) {
		n.checkFinishedRewritten()
	}
}

// copySuffix ends the name of a restored topic, whose records name the original.
const copySuffix = "-copy"

// checkRecords checks that partition 0 holds exactly the fixture's records in [from, end).
func (n node) checkRecords(topic string, from, end int64, opts ...kgo.Opt) {
	n.t.Helper()
	var offsets []int64
	for offset := from; offset < end; offset++ {
		offsets = append(offsets, offset)
	}
	n.checkOffsets(topic, from, end, offsets, opts...)
}

// checkOffsets checks that partition 0 spans [from, end), and holds the fixture's records at the
// given offsets only. The last of them must be end-1.
func (n node) checkOffsets(topic string, from, end int64, offsets []int64, opts ...kgo.Opt) {
	t := n.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cl := n.client(append(opts, kgo.ConsumeTopics(topic))...)
	defer cl.Close()
	starts, err := kadm.NewClient(cl).ListStartOffsets(ctx, topic)
	must(t, err)
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, topic)
	must(t, err)
	if s, e := starts[topic][0].Offset, ends[topic][0].Offset; s != from || e != end {
		t.Fatalf("%s has offsets [%d,%d), want [%d,%d)", topic, s, e, from, end)
	}
	original := strings.TrimSuffix(topic, copySuffix)
	for len(offsets) > 0 {
		fetches := cl.PollFetches(ctx)
		must(t, fetches.Err())
		for _, r := range fetches.Records() {
			next := offsets[0]
			want := fixtureRecord(original, next)
			if r.Offset != next || r.Timestamp.UnixMilli() != want.Timestamp || !bytes.Equal(r.Key, want.Key) ||
				!bytes.Equal(r.Value, want.Value) || len(r.Headers) != 1 || string(r.Headers[0].Value) != original {
				t.Fatalf("%s: got %+v, want %+v", topic, r, want)
			}
			offsets = offsets[1:]
		}
	}
}

// resumeDeletion checks whether deletion is suspended. An upgrade never suspends it. A rebuild does below
// format level 4, where the bucket records no defaults, and from a copy that may be outdated. Every
// extracted fixture is such a copy, except that of a single node after a clean stop.
func (n node) resumeDeletion(suspended bool) {
	n.t.Helper()
	want := "deletion is not suspended"
	if suspended {
		want = "resumed deletion for"
	}
	n.expect("topic resume-deletion --all --yes", want)
}
