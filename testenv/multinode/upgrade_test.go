package multinode

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/s3srv"
)

// thisRelease selects the program that is built from this source tree.
const thisRelease = ""

func (r *rig) at(id int32) string { return "--admin=" + r.nodes[id].Admin }

// replace restarts a node with another program, as the manual describes. It then checks that every
// node serves produce, group and admin requests.
func (l *load) replace(id int32, program string) {
	l.t.Helper()
	groups := kadm.NewClient(l.client())
	defer groups.Close()
	end := l.ends()[topicPartition{"classic", 0}]
	var offsets kadm.Offsets
	offsets.AddOffset("classic", 0, end, -1)
	for _, group := range values("group", 0, 6) {
		l.eventually(func() error { return groups.CommitAllOffsets(l.ctx(), group, offsets) })
	}

	l.stop(id)
	l.awaitProgress()
	l.nodes[id].program = program
	l.start(id)
	l.await("", healthy)
	l.awaitProgress()

	for i, group := range values("group", 0, 6) {
		l.eventually(func() error {
			got, err := l.admin(int32(i%3+1)).Group(l.ctx(), group)
			if err == nil && (len(got.Offsets) != 1 || got.Offsets[0].Committed != end) {
				l.t.Fatalf("%s has lost its offset %d: %+v", group, end, got)
			}
			return err
		})
	}
	l.eventually(func() error { _, err := l.run("cluster", "status", "--check", l.at(id)); return err })
}

// expectHeldBack checks what node 1 reports while the given nodes last ran a release that supports
// up to a level.
func (r *rig) expectHeldBack(level int, status, rejection string) {
	r.t.Helper()
	want := fmt.Sprintf("format level: %d (level 4 is held back by %s)", level, status)
	r.contains(r.cli("cluster", "status", r.at(1)), want)
	raise := func(flag string) error {
		_, err := r.run("cluster", "raise-level", fmt.Sprint(level+1), flag, r.at(1))
		return err
	}
	r.rejected(raise("--yes"), "held back by "+rejection)
	// A dry run reads the node's cached state, which can lag.
	r.eventually(func() error {
		if got := fmt.Sprint(raise("--dry-run")); !strings.Contains(got, "held back by "+rejection) {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
}

// useLevel2 commits a transaction and erases a key of it through a node, in partitions that each
// node leads.
func (r *rig) useLevel2(id int32) {
	r.t.Helper()
	topic := fmt.Sprint("erased-through-", id)
	r.create(topic, spread(), "file.delete.delay.ms=0")
	c := r.client(kgo.TransactionalID(topic))
	defer c.Close()
	r.must(c.BeginTransaction())
	var records []*kgo.Record
	for i := range int32(3) {
		for _, key := range []string{"kept", "erased"} {
			records = append(records, &kgo.Record{Topic: topic, Partition: i, Key: []byte(key), Value: []byte(key)})
		}
	}
	r.must(c.ProduceSync(r.ctx(), records...).FirstErr())
	r.must(c.EndTransaction(r.ctx(), kgo.TryCommit))
	r.contains(r.cli("topic", "erase", topic, "--key-prefix=erased", "--yes", "--wait", r.at(id)), "erased 3 records")
	r.expect(topic, []string{"kept"})
}

// useLevel3 sets a quota, applies rules and erases by field through a node, in partitions that each
// node leads.
func (r *rig) useLevel3(id int32) {
	r.t.Helper()
	topic, dir := fmt.Sprint("fields-through-", id), r.t.TempDir()
	r.must(os.WriteFile(dir+"/rules", []byte(`- drop: value.id == "dropped"`), 0o600))
	r.must(os.WriteFile(dir+"/ids", []byte("erased\n"), 0o600))
	r.cli("quota", "set", "--user", topic, "--produce=1MiB", r.at(id))
	r.create(topic, spread(), "file.delete.delay.ms=0")
	c := r.client()
	defer c.Close()
	var records []*kgo.Record
	for i := range int32(3) {
		for _, name := range []string{"kept", "dropped", "erased"} {
			records = append(records, &kgo.Record{Topic: topic, Partition: i, Value: fmt.Appendf(nil, `{"id":%q}`, name)})
		}
	}
	r.must(c.ProduceSync(r.ctx(), records...).FirstErr())
	erased := r.cli("topic", "erase", topic, "--field=id", "--keys-file", dir+"/ids", "--yes", "--wait", r.at(id))
	r.contains(erased, "erased 3 records")
	r.cli("policy", "activate", topic, "--rules", dir+"/rules", "--uncompacted", "--yes", r.at(id))
	r.eventually(func() error { _, err := r.run("topic", "compact", topic, "--now", r.at(id)); return err })
	r.expect(topic, []string{`{"id":"kept"}`})
}

// mergeAndDelete merges a new topic's segments and deletes it through a node. An open transaction keeps
// the deletion pending until the returned function undoes it through another node.
func (r *rig) mergeAndDelete(topic string, id int32) (restore func(id int32)) {
	r.t.Helper()
	r.create(topic, spread(), "segment.ms=604800000", "retention.ms=-1")
	want := values("v", 0, 4)
	for _, value := range want[:3] {
		r.produce(topic, []string{value})
		r.cli("topic", "roll", topic+"/0", r.at(id))
		r.cli("topic", "copy", topic+"/0", r.at(id))
	}
	r.contains(r.cli("topic", "merge", topic+"/0", r.at(id)), "3 segments")
	r.produce(topic, want[3:])
	c := r.client(kgo.TransactionalID(topic), kgo.TransactionTimeout(10*time.Minute))
	defer c.Close()
	r.must(c.BeginTransaction())
	r.must(c.ProduceSync(r.ctx(), &kgo.Record{Topic: topic, Partition: 1}).FirstErr())
	r.cli("topic", "delete", topic, "--yes", r.at(id))
	return func(id int32) {
		r.t.Helper()
		if trash := result(r.admin(id).Trash(r.ctx(), topic))(r); len(trash.Entries) != 1 || !trash.Entries[0].Uploading {
			r.t.Fatalf("the deletion of %s is not pending: %+v", topic, trash)
		}
		r.cli("transaction", "abort", topic, r.at(id))
		r.eventually(func() error { _, err := r.run("topic", "restore", topic, "--dry-run", r.at(id)); return err })
		r.cli("topic", "restore", topic, r.at(id))
		r.expect(topic, want)
	}
}

// awsKeys returns the keys of the rig's store for the bucket commands, which do not read a node's settings.
func awsKeys(t testing.TB) []string {
	t.Helper()
	s := s3srv.Start(t)
	return []string{"AWS_ACCESS_KEY_ID=" + s.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s.SecretKey}
}

// runRelease runs a released program with the bucket of the rig, and returns how it failed.
func (r *rig) runRelease(version string, args ...string) error {
	env := slices.DeleteFunc(slices.Clone(r.env), func(v string) bool {
		return !strings.HasPrefix(v, "STRANDLINE_BUCKET") && !strings.HasPrefix(v, "STRANDLINE_S3_")
	})
	env = append(env, awsKeys(r.t)...)
	_, errs, err := binary.Run(r.ctx(), binary.Release(r.t, version), env, args...)
	if err != nil {
		err = fmt.Errorf("%w\n%s", err, errs)
	}
	return err
}

func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	upgradeAtTheSameLevel(t, "0.6.0")
}

// upgradeAtTheSameLevel upgrades a cluster of a release that has today's format level, so every feature
// must work while the nodes differ.
func upgradeAtTheSameLevel(t *testing.T, release string) {
	t.Helper()
	old := binary.Release(t, release)
	r, l := loadRelease(t, old)
	r.contains(r.cli("cluster", "status", r.at(1)), "format level: 4")
	r.env = append(r.env, awsKeys(t)...)
	backup := "dir:" + t.TempDir()
	r.must(r.runRelease(release, "bucket", "copy", r.bucket, backup))
	restore := r.mergeAndDelete("deleted-by-the-release", 2)

	l.replace(1, thisRelease)
	r.useLevel2(1)
	r.useLevel3(1)
	restore(1)
	r.cli("topic", "switch", "switching", "--wait", r.at(1))
	l.replace(2, thisRelease)
	l.replace(3, thisRelease)
	r.cli("bucket", "copy", r.bucket, backup)
	restore = r.mergeAndDelete("deleted-after-the-upgrade", 1)

	l.replace(3, old)
	r.useLevel2(3)
	r.useLevel3(3)
	restore(3)
	r.must(r.runRelease(release, "bucket", "check", "--deep", backup))
	l.finish()
}

func TestRollingUpgradeRaisesTheLevel(t *testing.T) {
	t.Parallel()
	rollingUpgrade(t, "0.4.0", 3)
}

func TestRollingUpgradeFromEarlierReleases(t *testing.T) {
	if os.Getenv("STRANDLINE_SOAK") == "" {
		t.Skip("set STRANDLINE_SOAK")
	}
	t.Parallel()
	for release, level := range map[string]int{"0.2.0": 1, "0.3.0": 2} {
		t.Run(release, func(t *testing.T) { rollingUpgrade(t, release, level) })
	}
	t.Run("0.5.0", func(t *testing.T) { upgradeAtTheSameLevel(t, "0.5.0") })
}

// loadRelease starts a cluster of a released program, with a load on every kind of topic.
func loadRelease(t *testing.T, old string) (*rig, *load) {
	t.Helper()
	r := newRig(t, stableLease, "STRANDLINE_SNAPSHOT_INTERVAL=5s", "STRANDLINE_RETENTION_CHECK_INTERVAL=2s",
		"STRANDLINE_TOPICS_DEFAULTS_MIN_INSYNC_REPLICAS=2", "STRANDLINE_TOPICS_DEFAULTS_SEGMENT_MS=5000",
		"STRANDLINE_CLEANER_CHECK_INTERVAL=2s", "STRANDLINE_CLEANER_MAP_BYTES=65536")
	r.pace = 100 * time.Millisecond
	r.schema = "released" // not opened yet, so the release creates the tables
	for _, n := range r.nodes {
		n.program = old
	}
	r.start(1, 2, 3)
	r.create("classic", spread(), "local.retention.ms=2000")
	r.create("compacted", spread(), "cleanup.policy=compact", "local.retention.ms=6000")
	r.create("object-first", spread(), "diskless.enable=true", "local.retention.ms=2000")
	r.create("switching", spread(), "local.retention.ms=2000")
	l := r.startLoad("classic", "compacted", "object-first", "switching")
	l.awaitProgress()
	r.useSchema(r.schema) // migrates under the running nodes
	return r, l
}

// rollingUpgrade upgrades a cluster of a release that supports only an earlier format level.
func rollingUpgrade(t *testing.T, release string, level int) {
	t.Helper()
	old := binary.Release(t, release)
	r, l := loadRelease(t, old)

	l.replace(1, thisRelease)
	r.expectHeldBack(level, "nodes 2, 3", fmt.Sprintf("node 2 (online, supports level %d), node 3 (online", level))
	_, err := r.run("cluster", "raise-level", fmt.Sprint(level+1), "--yes", r.at(2))
	if level == 1 {
		r.rejected(err, "node 2 runs a release without format levels")
		r.contains(r.cli("cluster", "status", r.at(2)), "format level: unknown (node 2 runs a release that is too old")
	} else {
		r.rejected(err, fmt.Sprint("this release supports up to level ", level))
		r.useLevel2(1) // the other nodes run the release
	}
	if level > 2 {
		r.useLevel3(1)
	}
	r.cli("topic", "switch", "switching", "--wait", r.at(1))
	l.replace(2, thisRelease)
	l.replace(3, thisRelease)
	r.contains(r.cli("cluster", "status", r.at(3)), fmt.Sprintf("format level: %d (every node supports level 4)", level))

	// A node that returns to the release counts as old again, also after it has stopped.
	l.replace(3, old)
	if level > 1 {
		r.useLevel2(3) // the other nodes have been upgraded
	}
	if level > 2 {
		r.useLevel3(3)
	}
	r.expectHeldBack(level, "node 3", "node 3 (online")
	r.stop(3)
	r.expectHeldBack(level, "node 3", "node 3 (offline")
	l.replace(3, thisRelease)

	r.stop(3)
	raised := r.cli("cluster", "raise-level", fmt.Sprint(level+1), "--yes", r.at(1))
	r.contains(raised, fmt.Sprintf("raised the format level from %d to %d", level, level+1))
	r.nodes[3].program = old
	r.rejected(r.tryStart(3), "newer release")
	r.rejected(r.runRelease(release, "rebuild", "--in-place", "--control", r.pg.URL("downgraded")), "newer release")
	r.rejected(r.runRelease("0.1.0", "rebuild", "--data-dir", t.TempDir()), "NEEDS A NEWER STRANDLINE RELEASE")
	r.nodes[3].program = thisRelease
	r.start(3) // fails if a rejected rebuild has taken the claim
	r.await("", healthy)
	l.awaitProgress()
	l.finish()
}

func TestRebuildRestoresTheFormatLevel(t *testing.T) {
	t.Parallel()
	r := newRig(t, stableLease)
	r.start(1)
	r.create("t", [][]int32{{1}})
	r.produce("t", values("v", 0, 10))
	r.cli("cluster", "raise-level", "4", "--yes", r.at(1))
	r.stop(1)
	r.cli("rebuild", "--in-place", "--control", r.pg.URL("second"))
	r.useSchema("second")
	record := result(r.store.ReadCluster(r.ctx()))(r)
	level := result(r.store.FormatLevel(r.ctx()))(r)
	if level != 4 || !strings.Contains(string(record.Body), `"format":4`) {
		t.Fatalf("the rebuilt database has level %d and the cluster record %s", level, record.Body)
	}
	r.start(1)
	r.contains(r.cli("cluster", "status", r.at(1)), "format level: 4 NODE")
	r.expect("t", values("v", 0, 10))
}

// A crash can leave the level in the cluster record alone, and a node that is starting has already
// checked the schema. A rebuild can leave it in the schema alone.
func TestEachMarkInTheDatabaseStopsTheRelease(t *testing.T) {
	t.Parallel()
	old := binary.Release(t, "0.2.0")
	r := newRig(t)
	r.nodes[1].program = old
	record := result(r.store.ReadCluster(r.ctx()))(r)
	result(r.store.SwapCluster(r.ctx(), record, []byte(`{"format":2}`), false))(r)
	r.rejected(r.tryStart(1), "format 2 was written by a newer release")

	r.useSchema("second")
	r.must(r.store.RaiseFormatLevel(r.ctx(), 2))
	r.rejected(r.tryStart(1), "was written by a newer release: upgrade Strandline")
}

func TestEachMarkOfALevelStopsItsPredecessor(t *testing.T) {
	t.Parallel()
	const want = "format level 4 was set by a newer release"
	old := binary.Release(t, "0.4.0")
	r := newRig(t)
	r.nodes[1].program = old
	record := result(r.store.ReadCluster(r.ctx()))(r)
	result(r.store.SwapCluster(r.ctx(), record, []byte(`{"format":4}`), false))(r)
	r.rejected(r.tryStart(1), want)

	r.useSchema("second")
	r.must(r.store.RaiseFormatLevel(r.ctx(), 4))
	r.rejected(r.tryStart(1), want)

	r.nodes[1].program = binary.Release(t, "0.3.0")
	r.useSchema("third")
	r.must(r.store.RaiseFormatLevel(r.ctx(), 3))
	r.rejected(r.tryStart(1), "format level 3 was set by a newer release")
}
