package gateway

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// world is what a crash leaves: a disk, and the bucket of that moment.
type world struct {
	after  fsys.Op
	disk   *mem.FS
	bucket *memory.Bucket
}

// TestCrashAtEveryOperationOfADeletion: after a power failure at any point, the topic is either
// intact, or gone from the disk and the control database and whole in the trash. The other topic keeps every
// record.
func TestCrashAtEveryOperationOfADeletion(t *testing.T) {
	c := testConfig(t)
	c.DataDir = "/data"
	disk, b := mem.New(), memory.New()
	n, err := Start(t.Context(), c, Deps{FS: disk, Bucket: b})
	if err != nil {
		t.Fatal(err)
	}
	ids := map[string]tiers.TopicID{}
	for _, name := range []string{"kept", "deleted"} {
		ids[name] = fillTopic(t, n, name)
	}
	var (
		mu     sync.Mutex
		worlds []world
	)
	disk.OnOp(func(op fsys.Op) {
		mu.Lock()
		defer mu.Unlock()
		worlds = append(worlds, world{op, disk.SyncedCopy(), b.Clone()}, world{op, disk.KillCopy(), b.Clone()}, world{op, disk.CrashCopy(uint64(len(worlds))), b.Clone()})
	})
	if err := n.Broker().DeleteTopic(t.Context(), ids["deleted"]); err != nil {
		t.Fatal(err)
	}
	awaitNoFiles(t, disk, c.DataDir, ids["deleted"])
	await.True(t, "the rows go", func() bool {
		stored, err := n.Broker().Stored(t.Context())
		return err == nil && stored.Deleted == 0
	})
	disk.OnOp(nil)
	stopNode(t, n)
	mu.Lock()
	defer mu.Unlock()
	whole, gone := 0, 0
	for _, w := range worlds {
		if w.check(t, c, ids) {
			whole++
		} else {
			gone++
		}
		if t.Failed() {
			return
		}
	}
	t.Logf("%d crashes: the topic was whole after %d and gone after %d", len(worlds), whole, gone)
	if whole == 0 || gone == 0 {
		t.Errorf("the crashes do not straddle the deletion: whole %d, gone %d", whole, gone)
	}
}

// fillTopic makes a topic of 20 records, all of them in both tiers.
func fillTopic(t *testing.T, n *Node, name string) tiers.TopicID {
	t.Helper()
	produceTo(t, n, name, 0, 20)
	a := adminClient(t, n)
	if err := errors.Join(a.Roll(t.Context(), name, 0), a.Copy(t.Context(), name, 0, true)); err != nil {
		t.Fatal(err)
	}
	topic, ok := n.Broker().Catalog().Topic(name)
	if !ok {
		t.Fatalf("no topic %s", name)
	}
	return topic.ID
}

// check starts a node in the world and reports whether the topic "deleted" is intact.
func (w world) check(t *testing.T, c Config, ids map[string]tiers.TopicID) bool {
	t.Helper()
	n, err := Start(t.Context(), c, Deps{FS: w.disk, Bucket: w.bucket})
	if err != nil {
		t.Fatalf("crash after %v: start: %v", w.after, err)
	}
	defer stopNode(t, n)
	end := func(topic string) tiers.Offset {
		var e tiers.Offset
		await.True(t, fmt.Sprintf("%s opens after a crash after %v", topic, w.after), func() bool {
			o, err := n.Broker().Owner(topic, 0)
			if err == nil {
				e = o.View().LogEnd
			}
			return err == nil
		})
		return e
	}
	if e := end("kept"); e != 20 || len(w.bucket.Keys(remote.TopicPrefix(ids["kept"]))) == 0 {
		t.Errorf("crash after %v: the neighbour ends at %d", w.after, e)
	}
	id := ids["deleted"]
	if _, ok := n.Broker().Catalog().TopicByID(id); ok {
		if e := end("deleted"); e != 20 || len(w.bucket.Keys(remote.TopicPrefix(id))) == 0 {
			t.Errorf("crash after %v: the topic is there and ends at %d", w.after, e)
		}
		return true
	}
	r, err := n.restores.Restore(t.Context(), client.NewRestore{Topic: "deleted", DryRun: true})
	if err != nil || r.HasGaps || r.Partitions[0].End != 20 {
		t.Errorf("crash after %v: the deletion cannot be undone: %+v, %v", w.after, r, err)
	}
	if _, err := n.restores.Empty(t.Context(), "deleted"); err != nil {
		t.Fatal(err)
	}
	await.True(t, "the objects go", func() bool { return len(w.bucket.Keys(remote.TopicPrefix(id))) == 0 })
	awaitNoFiles(t, w.disk, c.DataDir, id)
	return false
}

func awaitNoFiles(t *testing.T, disk *mem.FS, dir string, id tiers.TopicID) {
	t.Helper()
	await.Success(t, "the removal of the topic's files", func() error {
		files, err := disk.ReadDir(dir)
		for _, f := range files {
			if strings.Contains(f.Name(), id.Hex()) {
				return fmt.Errorf("%s is left", f.Name())
			}
		}
		return err
	})
}
