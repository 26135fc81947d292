package control_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// growingNode is a node with small snapshot sizes. Above 10 segments a snapshot may have parts,
// above 30 it raises the format level, and above about 70 it is too large for older releases.
type growingNode struct {
	*node
	fence    partition.Fence
	segments []tiers.RemoteSegment
}

func beginGrowing(t *testing.T) *growingNode {
	t.Helper()
	n := begin(t, memory.New(), model.New(model.Options{Now: clock}))
	n.SetSizes(300, 3500, 10_000, 20_000)
	topic := n.create(t, "orders")
	return &growingNode{node: n, fence: partition.Fence{
		Partition: tiers.PartitionID{Topic: topic.ID}, Gen: 1,
		Epoch: topic.Partitions[0].Epoch, NodeEpoch: n.session.Epoch,
	}}
}

// grow uploads segments until there are count.
func (n *growingNode) grow(t *testing.T, count int) {
	t.Helper()
	for i := len(n.segments); i < count; i++ {
		base := tiers.Offset(i)
		s := tiers.RemoteSegment{
			ID: tiers.SegmentID{1, byte(i)}, Partition: n.fence.Partition, Gen: 1, Base: base, End: base + 1, Size: 1,
			Epochs: tiers.Lineage{{Start: base}}, CopierEpoch: n.fence.Epoch,
			CreatedAt: clock().Add(time.Duration(i) * time.Second),
		}
		_, err := n.bucket.Put(t.Context(), remote.MetaKey(s), remote.BytesBody([]byte{1}), remote.PutOptions{})
		if err := errors.Join(err, n.store.CopyStarted(t.Context(), n.fence, s),
			n.store.CopyFinished(t.Context(), n.fence, s)); err != nil {
			t.Fatal(err)
		}
		n.segments = append(n.segments, s)
	}
}

// stored returns the keys of the snapshots, and those of the parts by snapshot.
func (n *growingNode) stored() (heads []string, parts map[string][]string) {
	parts = map[string][]string{}
	for _, key := range n.bucket.Keys("cluster/snapshot/") {
		if head, _, isPart := strings.Cut(key, "."); isPart {
			parts[head] = append(parts[head], key)
		} else {
			heads = append(heads, key)
		}
	}
	return heads, parts
}

// newest returns the keys of the newest snapshot and its parts.
func (n *growingNode) newest() (head string, parts []string) {
	heads, all := n.stored()
	return heads[len(heads)-1], all[heads[len(heads)-1]]
}

func TestSnapshotHasPartsOnlyWhenItIsLarge(t *testing.T) {
	n := beginGrowing(t)
	check := func(segments int, wantParts bool, wantLevel format.Level) {
		t.Helper()
		n.grow(t, segments)
		n.snapshot(t)
		head, parts := n.newest()
		if rep := n.same(t); rep.Snapshot != head || len(parts) > 0 != wantParts || n.Format.Level() != wantLevel {
			t.Fatalf("%d segments: %d parts at level %d, and the reader reports %+v",
				segments, len(parts), n.Format.Level(), rep)
		}
		for _, key := range parts {
			if o, err := n.bucket.Stat(t.Context(), key); err != nil || o.Size > 400 {
				t.Errorf("%s has %d bytes: %v", key, o.Size, err)
			}
		}
	}
	check(20, false, format.Base)
	check(100, true, format.SnapshotParts)

	n = beginGrowing(t)
	if err := n.Format.Require(t.Context(), format.SnapshotParts); err != nil {
		t.Fatal(err)
	}
	check(2, false, format.SnapshotParts)
	check(20, true, format.SnapshotParts)
}

// oldNode holds the format level back.
type oldNode struct{}

func (oldNode) FormatLevel(context.Context) (format.Level, error) { return format.Base, nil }
func (oldNode) RaiseFormatLevel(context.Context, format.Level) error {
	return fmt.Errorf("%w by node 7", format.ErrHeldBack)
}

func TestSnapshotStaysReadableByANodeThatHoldsTheLevelBack(t *testing.T) {
	n := beginGrowing(t)
	upgraded := n.Format
	n.Format = format.NewGate(oldNode{})
	n.grow(t, 40)
	for range 3 {
		n.snapshot(t)
	}
	if _, parts := n.stored(); len(parts) > 0 || len(n.same(t).Damaged) > 0 {
		t.Fatalf("the bucket has the parts %v", parts)
	}
	n.grow(t, 100)
	before := n.bucket.Keys("cluster/")
	err := n.Snapshot(t.Context())
	if !errors.Is(err, control.ErrUnreadable) || !errors.Is(err, format.ErrHeldBack) ||
		!strings.Contains(err.Error(), "node 7") {
		t.Errorf("Snapshot: %v", err)
	}
	if after := n.bucket.Keys("cluster/"); !slices.Equal(after, before) {
		t.Errorf("the bucket has %v, want %v", after, before)
	}
	var last control.Topic
	for i := range 70 { // a backlog that a snapshot would otherwise replace
		topic := control.NewTopic{Name: fmt.Sprint("t", i), Partitions: 1}
		if last, err = n.store.CreateTopic(t.Context(), n.session, topic); err != nil {
			t.Fatal(err)
		}
	}
	n.publish(t, last.Rev)
	st, _, err := control.ReadJournal(t.Context(), n.bucket)
	if err != nil || len(st.Topics) != 71 || len(st.Segments) != 40 {
		t.Errorf("the bucket has %d topics and %d segments: %v", len(st.Topics), len(st.Segments), err)
	}
	n.Format = upgraded
	n.snapshot(t)
	n.same(t)
}

func TestSnapshotWithADamagedPartFallsBack(t *testing.T) {
	n := beginGrowing(t)
	n.grow(t, 40)
	n.snapshot(t)
	older, _ := n.newest()
	n.create(t, "payments")
	n.snapshot(t)
	_, parts := n.newest()
	read := func(key string) []byte {
		var content []byte
		_, _, _ = remote.ReadSound(t.Context(), n.bucket, key, 1<<20, func(raw []byte) error {
			content = raw
			return nil
		})
		return content
	}
	put := func(key string, raw []byte) error {
		_, err := n.bucket.Put(t.Context(), key, remote.BytesBody(raw), remote.PutOptions{})
		return err
	}
	for i, key := range parts {
		intact := read(key)
		for name, damage := range map[string]func() error{
			"missing":  func() error { return n.bucket.Delete(t.Context(), key) },
			"corrupt":  func() error { return n.bucket.FlipBit(key, 30) },
			"replaced": func() error { return put(key, read(parts[(i+1)%len(parts)])) },
		} {
			if err := damage(); err != nil {
				t.Fatal(err)
			}
			rep := n.same(t)
			if rep.Snapshot != older || len(rep.Damaged) != 1 || !strings.Contains(rep.Damaged[0], key) {
				t.Errorf("part %d is %s: %+v", i, name, rep)
			}
			if err := put(key, intact); err != nil {
				t.Fatal(err)
			}
		}
	}
	n.bucket.Add(memory.Fault{Ops: memory.OpGet, Key: parts[1], Sticky: true, Err: remote.ErrUnavailable})
	if _, rep, err := control.ReadJournal(t.Context(), n.bucket); err == nil {
		t.Errorf("a part that is only unavailable caused a fallback: %+v", rep)
	}
}

func TestPartsOfFailedAndPrunedSnapshotsAreDeleted(t *testing.T) {
	n := beginGrowing(t)
	n.grow(t, 40)
	n.snapshot(t)
	_, parts := n.newest()
	for _, applied := range []bool{false, true} {
		for _, deletesFail := range []bool{false, true} {
			for failing := range len(parts) + 1 { // the last write is the head
				before, _ := n.stored()
				n.bucket.Add(memory.Fault{
					Ops: memory.OpPut, Key: "cluster/snapshot/", Skip: failing, Applied: applied,
					Err: remote.ErrUnavailable,
				})
				isHead := failing == len(parts)
				if deletesFail && !isHead {
					n.bucket.Add(memory.Fault{Ops: memory.OpDelete, Err: remote.ErrUnavailable})
				}
				if err := n.Snapshot(t.Context()); err == nil {
					t.Fatalf("write %d failed, and the snapshot succeeded", failing)
				}
				heads, left := n.stored()
				if rep := n.same(t); len(rep.Damaged) > 0 || !slices.Equal(heads[:len(before)], before) {
					t.Fatalf("after write %d failed, the bucket has %v: %+v", failing, heads, rep)
				}
				if !deletesFail && !isHead && len(left) > len(heads) {
					t.Fatalf("after write %d failed, its parts remain: %v", failing, left)
				}
				for range 3 {
					n.snapshot(t)
				}
				if heads, left = n.stored(); len(heads) != 3 || len(left) != 3 || len(left[heads[0]]) != len(parts) {
					t.Fatalf("three snapshots after write %d failed, the bucket has %v and %v", failing, heads, left)
				}
			}
		}
	}
}

func TestStartupChecksReadSegmentPartsOnlyIfAnUploadIsMissing(t *testing.T) {
	n := beginGrowing(t)
	n.grow(t, 40)
	n.snapshot(t)
	_, parts := n.newest()
	lost := func(unclean bool) string {
		t.Helper()
		old, lost, err := control.AgesOf(t.Context(), n.bucket, n.store, 0, unclean)
		if old != "" || err != nil {
			t.Fatal(old, err)
		}
		return lost
	}
	remove := func(i int) {
		if err := n.bucket.Delete(t.Context(), remote.MetaKey(n.segments[i])); err != nil {
			t.Fatal(err)
		}
	}
	got := lost(false) + lost(true)
	if reads := n.bucket.Calls(memory.OpRead, parts[len(parts)-1]); got != "" || len(reads) > 0 {
		t.Errorf("the checks report %q after %d reads of a segment part", got, len(reads))
	}
	if remove(39); lost(true) != "" {
		t.Error("a segment that the snapshot lists was taken as proof of a rollback")
	}
	n.grow(t, 42)
	if remove(40); lost(true) != "" {
		t.Error("a missing upload was taken as proof of a rollback, although a later one exists")
	}
	if remove(41); !strings.Contains(lost(true), remote.MetaKey(n.segments[41])) {
		t.Error("the loss of the last upload was not detected")
	}
}
