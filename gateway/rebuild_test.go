package gateway

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// TestRebuildTestsTheStoreFirst: on a store that ignores conditional writes, the claim fences no
// node, so two nodes could write two histories. The rebuild does not take the claim there.
func TestRebuildTestsTheStoreFirst(t *testing.T) {
	c := testConfig(t)
	b := memory.New()
	n := startNode(t, c, Deps{Bucket: b})
	produce(t, n, 0, 10)
	before, _, err := control.ReadClaim(t.Context(), b)
	if err != nil {
		t.Fatal(err)
	}
	c.DataDir = "/rebuilt"
	disk := mem.New()
	b.IgnoreConditions()
	_, err = Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b})
	wantKind(t, "rebuild", err, tiers.InvalidConfig, "self-test", "condition")
	if after, _, err := control.ReadClaim(t.Context(), b); err != nil || after.Generation != before.Generation {
		t.Errorf("the claim was taken: %+v, %v", after, err)
	}
	if files, err := disk.ReadDir(c.DataDir); err == nil {
		t.Errorf("the data directory was made, with %d files", len(files))
	}
	if rep, err := Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b, DryRun: true}); err != nil || rep.Cluster != n.Cluster() {
		t.Errorf("a dry run takes nothing and needs no conditions: %+v, %v", rep, err)
	}
}

// TestDryRunWritesNothing, not even what the self-test does.
func TestDryRunWritesNothing(t *testing.T) {
	c := testConfig(t)
	b := memory.New()
	n := startNode(t, c, Deps{Bucket: b})
	produce(t, n, 0, 10)
	stopNode(t, n)
	before := len(b.Calls(memory.OpPut|memory.OpDelete, ""))
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: mem.New(), Bucket: b, DryRun: true}); err != nil {
		t.Fatal(err)
	}
	if after := len(b.Calls(memory.OpPut|memory.OpDelete, "")); after != before {
		t.Errorf("%d writes", after-before)
	}
}

// TestRebuildUnderARunningNode reports the running node in every mode.
func TestRebuildUnderARunningNode(t *testing.T) {
	c := testConfig(t)
	b := memory.New()
	n := startNode(t, c, Deps{Bucket: b})
	produce(t, n, 0, 10)
	for _, d := range []RebuildDeps{{}, {DryRun: true}, {InPlace: true}} {
		d.Bucket = b
		_, err := Rebuild(t.Context(), c, d)
		wantKind(t, "rebuild", err, tiers.Conflict, "a node is running on this data directory", "stop it before")
	}
	stopNode(t, n)
	_, err := Rebuild(t.Context(), c, RebuildDeps{Bucket: b})
	wantKind(t, "once it has stopped", err, tiers.Conflict, "--in-place")
}

// TestRebuildIntoAFreshFileSystem: mkfs makes lost+found in the mount's root, others show
// snapshots there.
func TestRebuildIntoAFreshFileSystem(t *testing.T) {
	c := testConfig(t)
	b := memory.New()
	n := startNode(t, c, Deps{Bucket: b})
	produce(t, n, 0, 10)
	stopNode(t, n)
	c.DataDir = "/mount"
	for name, want := range map[string]tiers.Kind{"lost+found": tiers.Other, ".snapshot": tiers.Other, "orders-0": tiers.Conflict} {
		disk := mem.New()
		if err := disk.MkdirAll(c.DataDir+"/"+name, 0o700); err != nil {
			t.Fatal(err)
		}
		_, err := Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b})
		if (err != nil) != (want != tiers.Other) || tiers.KindOf(err) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestSecondRebuildLeavesTheFirstOne: a second rebuild into the same directory is rejected, and the
// directory still serves afterwards.
func TestSecondRebuildLeavesTheFirstOne(t *testing.T) {
	c := testConfig(t)
	b := memory.New()
	n := startNode(t, c, Deps{Bucket: b})
	produce(t, n, 0, 10)
	stopNode(t, n)
	c.DataDir = "/rebuilt"
	disk := mem.New()
	if _, err := Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b}); err != nil {
		t.Fatal(err)
	}
	before, err := recovery.ReadStarts(disk, c.DataDir)
	if err != nil || len(before) != 1 {
		t.Fatal(before, err)
	}
	_, err = Rebuild(t.Context(), c, RebuildDeps{FS: disk, Bucket: b})
	wantKind(t, "the second rebuild", err, tiers.Conflict, "holds a cluster")
	if after, err := recovery.ReadStarts(disk, c.DataDir); err != nil || !slices.Equal(after, before) {
		t.Errorf("starts %q, %v, want %q", after, err, before)
	}
	stopNode(t, startNode(t, c, Deps{FS: disk, Bucket: b}))
}

// TestMissingBucketDirectory: an unmounted disk must not result in a new, empty bucket. Only the
// first start creates the directory.
func TestMissingBucketDirectory(t *testing.T) {
	c := testConfig(t)
	directory := t.TempDir() + "/bucket"
	c.Bucket = "dir:" + directory
	stopNode(t, startNode(t, c, Deps{}))
	if err := os.Rename(directory, directory+"-elsewhere"); err != nil {
		t.Fatal(err)
	}
	_, err := Start(t.Context(), c, Deps{})
	wantKind(t, "start", err, tiers.InvalidConfig, "mount the directory or correct the bucket setting", "is missing")
	other := c
	other.DataDir = t.TempDir()
	for _, dry := range []bool{true, false} {
		_, err = Rebuild(t.Context(), other, RebuildDeps{DryRun: dry})
		wantKind(t, "rebuild", err, tiers.InvalidConfig, "mount the directory or correct the bucket setting")
	}
	if _, err := os.Stat(directory); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("the directory was made: %v", err)
	}
	if err := os.Rename(directory+"-elsewhere", directory); err != nil {
		t.Fatal(err)
	}
	stopNode(t, startNode(t, c, Deps{}))
}
