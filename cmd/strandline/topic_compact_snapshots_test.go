package main

import (
	"fmt"
	"os"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
)

// snapshotsWritten returns the sequence number of the newest snapshot.
func (s *shell) snapshotsWritten() int {
	keys := s.bucket.Keys("cluster/snapshot/")
	n, err := strconv.Atoi(strings.Split(path.Base(keys[len(keys)-1]), "-")[2])
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

// compactPartitions runs one topic compact in which a policy drops a record of every partition, after
// an earlier pass has left replaced segments in the bucket. It returns the number of its snapshots.
func compactPartitions(s *shell, partitions int, settings ...string) int {
	s.must("topic", "create", "c", "--partitions", fmt.Sprint(partitions), "--set", "cleanup.policy=compact",
		"--set", "file.delete.delay.ms=86400000") // the replaced segments must outlast a slow first pass
	for p := range int32(partitions) {
		var records []client.Record
		for _, key := range []string{"7/a", "7/a", "42/a", "7/b"} {
			records = append(records, client.Record{Key: []byte(key), Value: []byte("v")})
		}
		if _, err := client.New(s.admin, nil).ProduceTo(s.t.Context(), "c", p, records...); err != nil {
			s.t.Fatal(err)
		}
	}
	s.must("topic", "roll", "c")
	s.must("topic", "compact", "c")
	settings = append(settings, "--set", "strandline.compaction.policy=key-prefix",
		"--set", `strandline.compaction.policy.config={"prefixes":["42/"]}`)
	s.must(append([]string{"topic", "config", "c", "--yes"}, settings...)...)
	before := s.snapshotsWritten()
	if out := s.must("topic", "compact", "c"); strings.Count(out, "1 dropped by the policy") != partitions {
		s.t.Fatal(out)
	}
	return s.snapshotsWritten() - before
}

func TestTopicCompactSharesSnapshots(t *testing.T) {
	t.Parallel()
	partitions := 20
	if os.Getenv("STRANDLINE_SOAK") != "" {
		partitions = 1000
	}
	uncompacted := []string{"--set", "cleanup.policy=delete", "--set", "strandline.compaction.policy.uncompacted=true"}
	for name, settings := range map[string][]string{"compacted": nil, "marked as rewritten": uncompacted} {
		s := newShellWith(t, func(c *gateway.Config, _ *gateway.Deps) {
			c.Cleaner.CheckInterval, c.SnapshotInterval = 24*time.Hour, 24*time.Hour
		})
		if n := compactPartitions(s, partitions, settings...); n != 2 {
			t.Errorf("%s: %d snapshots, want one before the rewrites and one after them", name, n)
		}
	}
}
