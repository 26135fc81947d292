package tiering

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// damageObject removes an object, or flips a bit near its end.
func damageObject(t *testing.T, b *memory.Bucket, key string, remove bool) {
	t.Helper()
	if remove {
		succeeds(t, b.Delete(t.Context(), key))
		return
	}
	raw, _ := b.Bytes(key)
	succeeds(t, b.FlipBit(key, int64(len(raw)-3)))
}

func writeBatches(t *testing.T, n *testenv.Node, from, end int) {
	t.Helper()
	for i := from; i < end; i++ {
		writeBatch(t, n, i, drive.Steps(1)...)
	}
}

// Whichever single object is missing or corrupt, a rebuild serves every acknowledged record that it
// does not report as lost, and reuses no offset.
func TestRebuildWithEachObjectDamaged(t *testing.T) {
	t.Parallel()
	const records = 4
	n := walNode(t, "diskless.enable", "true")
	writeBatches(t, n, 0, 2)
	n = n.Kill()
	writeBatches(t, n, 2, records)
	commitOffset(t, n, "g", 3)
	intact := n.Bucket.Clone()
	log := intact.Keys("wal/index/log/")
	fences := 0
	for _, key := range slices.Concat(intact.Keys("wal/"), intact.Keys("cluster/")) {
		if raw, _ := intact.Bytes(key); strings.HasPrefix(string(raw), "STRF") {
			if fences++; fences > 1 {
				continue
			}
		}
		for _, remove := range []bool{true, false} {
			if remove && key == log[len(log)-1] {
				continue // nothing shows that the newest object of the commit log ever existed
			}
			t.Run(fmt.Sprint(key, " removed=", remove), func(t *testing.T) {
				t.Parallel()
				b := intact.Clone()
				if damageObject(t, b, key, remove); key == "cluster/claim" && !remove {
					_, err := gateway.Rebuild(t.Context(), n.Config, gateway.RebuildDeps{FS: mem.New(), Bucket: b})
					failsWith(t, err, "delete that object")
					if !slices.Equal(b.Keys("wal/"), intact.Keys("wal/")) {
						t.Error("a rebuild that could not take the claim has fenced the owner")
					}
					damageObject(t, b, key, true)
				}
				n, report := rebuildFrom(t, n.Config, b, true)
				checkRebuilt(t, n, report, records, strings.HasPrefix(key, "wal/"))
			})
		}
	}
}

func checkRebuilt(t *testing.T, n *testenv.Node, report rebuild.Report, records tiers.Offset, mayLose bool) {
	t.Helper()
	var text strings.Builder
	report.WriteTo(&text)
	if len(report.Partitions) != 1 {
		t.Fatal(&text)
	}
	p, lost := report.Partitions[0], 0
	awaitPhase(t, n, "object-first")
	for offset := range records {
		got, err := owner(t, n).Read(t.Context(), partition.ReadRequest{
			From: offset, MaxBytes: 1, MinOne: true, CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch,
		})
		succeeds(t, err)
		served := strings.Contains(string(got.Records), fmt.Sprintf("%090d", offset))
		if served == slices.ContainsFunc(p.Gaps, func(g rebuild.Gap) bool { return g.Start <= offset && offset < g.End }) {
			t.Errorf("offset %d: served=%t\n%s", offset, served, &text)
		}
		if !served {
			lost++
		}
	}
	if lost > 1 || lost > 0 && !mayLose {
		t.Errorf("%d batches are lost\n%s", lost, &text)
	}
	written, err := n.Admin().ProduceTo(t.Context(), "log", 0, client.Record{Value: []byte("new")})
	if succeeds(t, err); written[0].Offset < int64(records) {
		t.Errorf("offset %d was used again\n%s", written[0].Offset, &text)
	}
	if !report.CommitLogIncomplete {
		wantCommitted(t, n, "g", 3)
	}
}

func verifyLog(t *testing.T, n *testenv.Node, deep bool) partition.Verified {
	t.Helper()
	v, err := owner(t, n).Verify(t.Context(), 0, deep)
	succeeds(t, err)
	return v
}

func TestVerifyRepairsTheWALFromDisk(t *testing.T) {
	t.Parallel()
	for _, remove := range []bool{true, false} {
		n := walNode(t, "diskless.enable", "true")
		writeBatches(t, n, 0, 3)
		damageObject(t, n.Bucket, n.Bucket.Calls(memory.OpPut, "wal/data/")[1].Key, remove)
		v := verifyLog(t, n, !remove)
		if damage := owner(t, n).Damage(); len(v.Repairs) != 1 || !strings.HasPrefix(v.Repairs[0], "[1,2)") || len(damage) > 0 {
			t.Fatalf("repaired %q, and %v remains", v.Repairs, damage)
		}
		expect(t, n.Rebuild(), 3)
	}
}

func TestAcceptLossOfACorruptWALObject(t *testing.T) {
	t.Parallel()
	n := walNode(t, "diskless.enable", "true")
	writeBatches(t, n, 0, 4)
	damageObject(t, n.Bucket, n.Bucket.Calls(memory.OpPut, "wal/data/")[1].Key, false)
	n = wipePartition(t, n)
	awaitPhase(t, n, "object-first")
	v := verifyLog(t, n, true)
	if d := owner(t, n).Damage(); len(v.Repairs) > 0 || len(d) != 1 || d[0].From != 1 || d[0].End != 2 || d[0].Tier != "wal" {
		t.Fatalf("repaired %q, and reported %v", v.Repairs, d)
	}
	succeeds(t, n.Admin().Reopen(t.Context(), "log", 0, true))
	wantOffsets(t, n, 0, 2, 3)
	n, report := rebuildFrom(t, n.Config, n.Bucket.Clone(), false)
	if wantOffsets(t, n, 0, 2, 3); !report.Whole() {
		t.Fatalf("the accepted loss is reported again: %+v", report)
	}
}

func TestSwitchVerifiesTheUploadedPrefix(t *testing.T) {
	t.Parallel()
	for _, onDisk := range []bool{true, false} {
		n := walNode(t)
		for i := range 3 {
			writeBatches(t, n, i, i+1)
			drive.RollAndCopy(t, n)
		}
		if !onDisk {
			drive.Alter(t, n, "local.retention.bytes", "0")
			drive.Retain(t, n)
		}
		damageObject(t, n.Bucket, n.Bucket.Keys("topics/")[2], true)
		drive.Alter(t, n, "diskless.enable", "true")
		want := []int64{0, 1, 2}
		if !onDisk {
			await.True(t, "the damage is reported", func() bool {
				return strings.Contains(switchState(t, n).Cause, "[1,2)")
			})
			awaitPhase(t, n, "phase-1")
			succeeds(t, n.Admin().Reopen(t.Context(), "log", 0, true))
			want = []int64{0, 2}
		}
		awaitPhase(t, n, "phase-2")
		wantOffsets(t, n.Rebuild(), want...)
	}
}
