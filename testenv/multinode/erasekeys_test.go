package multinode

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/binary"
)

func TestKeyListsAreCheckedThroughAnUpgradeAndAFailover(t *testing.T) {
	if os.Getenv("STRANDLINE_SOAK") == "" {
		t.Skip("waits for leases to expire; to run it: make soak")
	}
	t.Parallel()
	r := newRig(t, "STRANDLINE_CLUSTER_LEASE=10s")
	r.nodes[2].program = binary.Release(t, "0.3.0")
	r.start(2)
	r.start(1)
	r.create("t", [][]int32{{2, 1}}, "file.delete.delay.ms=0")
	for _, key := range []string{"1/a", "22/a", "cust-1", "cust-2", "cust-3"} {
		r.must(r.client().ProduceSync(r.ctx(), &kgo.Record{Topic: "t", Key: []byte(key)}).FirstErr())
	}
	erase := func(node int32, keys string, flags ...string) (string, error) {
		file := filepath.Join(t.TempDir(), "keys")
		r.must(os.WriteFile(file, []byte(keys), 0o600))
		return r.run(append([]string{"topic", "erase", "t", "--keys-file", file, r.at(node)}, flags...)...)
	}

	for node := int32(1); node <= 2; node++ {
		out := result(erase(node, "cust-1\n\"nobody\"", "--dry-run"))(r)
		r.contains(out, "remove 1 record", "unknown until every node")
		_, err := erase(node, "cust-1\n\"cust-2\"", "--dry-run")
		r.rejected(err, "some lines, which cannot be checked")
	}
	out := result(erase(1, "cust-1", "--key-prefix", "1/", "--key-prefix", "22/", "--yes", "--wait"))(r)
	r.contains(out, "1 key is complete: erased 1", "1 of 2 is complete: erased 1", "2 of 2 is complete: erased 1")

	r.stop(2)
	r.nodes[2].program = ""
	r.start(2)
	r.await("t", healthy)
	out = result(erase(1, "cust-1\ncust-2", "--yes", "--wait"))(r)
	r.contains(out, "erased 1 record", "1 of 2 keys matched no record")
	r.contains(r.cli("cluster", "status", r.at(1)), "format level: 2 ")

	r.await("t", healthy)
	r.signal(2, syscall.SIGKILL)
	r.contains(result(erase(1, "cust-2\ncust-3", "--dry-run", "--list-unmatched"))(r), "remove 1 record", "keys:1")
}
