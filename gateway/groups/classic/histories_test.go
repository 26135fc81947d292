package classic

import (
	"encoding/binary"
	"runtime"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// ofT writes partitions of topic t as consumers do.
func ofT(b []byte, partitions ...uint32) []byte {
	b = binary.BigEndian.AppendUint32(append(b, 0, 0, 0, 1, 0, 1, 't'), uint32(len(partitions)))
	for _, p := range partitions {
		b = binary.BigEndian.AppendUint32(b, p)
	}
	return b
}

func assignment(partitions ...uint32) []byte { return ofT([]byte{0, 1}, partitions...) }

// keeping returns the metadata of a consumer that keeps its position in these partitions.
func keeping(partitions ...uint32) []byte { return ofT(metadata("t"), partitions...) }

func (r *rig) reads(partition int32, want tiers.HistoryGen) {
	r.t.Helper()
	got, ok := r.g.Reads(tiers.TopicPartition{Topic: "t", Partition: partition})
	if ok != (want > 0) || got.Gen != want {
		r.t.Errorf("partition %d: its members read history %d (%v), want %d", partition, got.Gen, ok, want)
	}
}

// TestH11_MemberHistories: a member reads the history that was current when it first received the
// partition, even after a restart.
func TestH11_MemberHistories(t *testing.T) {
	r := stable(t, "a", "b")
	r.reads(0, 0) // the assignment has a custom format
	next := func(metadata, a, b []byte) {
		t.Helper()
		j := joining("a")
		j.Member, j.Protocols = "a", []Protocol{{"range", metadata}}
		r.join(j)
		r.again("b")
		r.sync("b", nil)
		r.is(r.sync("a", map[string][]byte{"a": a, "b": b}), 0)
	}
	next(keeping(), assignment(0), assignment(1))
	r.gen = 2
	r.restart()
	r.reads(0, 1)
	r.reads(1, 1)
	r.reads(2, 0)
	next(keeping(0), assignment(0, 2), assignment(1))
	r.reads(0, 1)
	r.reads(1, 2)
	r.reads(2, 2)
	r.gen = 3
	next(keeping(0, 2), assignment(2), assignment(0, 1))
	r.reads(0, 3) // a has given it up
	r.reads(2, 2)
}

// TestH11_ReaderOfPurgedHistoryRejoins: after its commit was rejected, every request of the member
// fails. Its rejoin starts a new generation, although its metadata is unchanged.
func TestH11_ReaderOfPurgedHistoryRejoins(t *testing.T) {
	r := stable(t, "a", "b")
	b := Identity{Member: "b"}
	r.g.Outdated(b, 0)
	r.g.Outdated(Identity{Member: "c"}, 1)
	wantKind(t, "heartbeat", r.beat("b"), 0)
	r.g.Outdated(b, 1)
	wantKind(t, "heartbeat", r.beat("b"), tiers.IllegalGeneration)
	wantKind(t, "commit", r.g.Commit(r.now, b, 1), tiers.IllegalGeneration)
	wantKind(t, "a heartbeat of the other", r.beat("a"), 0)
	joined := r.again("b")
	wantKind(t, "a heartbeat of the other", r.beat("a"), tiers.RebalanceInProgress)
	r.again("a")
	if got := r.is(joined, 0).Join; got.Generation != 2 {
		t.Errorf("it is in generation %d", got.Generation)
	}
	r.syncAll()
	wantKind(t, "heartbeat", r.beat("b"), 0)
}

// TestUnknownPartitionsAreNotStored: a leader can assign millions of nonexistent partitions in one
// request, which the node must not store.
func TestUnknownPartitionsAreNotStored(t *testing.T) {
	r := stable(t, "a")
	r.again("a")
	s := Sync{Member: "a", Generation: 2, Assignments: map[string][]byte{"a": assignment(0, 1, 2)}}
	s.HistoryOf = func(p tiers.TopicPartition) History {
		if p.Partition > 1 {
			return History{}
		}
		return r.historyOf(p)
	}
	r.take(r.g.Sync(r.now, 99, s))
	r.is(99, 0)
	r.reads(1, 1)
	r.reads(2, 0)
	if len(r.g.reads) != 2 {
		t.Errorf("it remembers %v", r.g.reads)
	}
}

// TestHistoriesUseMemory: the group stores a history for each assigned partition, which takes far
// more memory than the assignment itself.
func TestHistoriesUseMemory(t *testing.T) {
	const partitions = 100_000
	r := newRig(t, Limits{})
	r.join(joining("a"))
	r.pass(time.Second)
	r.state(Completing, 1, "a")
	ps := make([]uint32, partitions)
	for i := range ps {
		ps[i] = uint32(i)
	}
	to := ofT([]byte{0, 1}, ps...)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	weight := r.g.Weight()
	r.sync("a", map[string][]byte{"a": to})
	runtime.GC()
	runtime.ReadMemStats(&after)
	took, more := int(after.HeapAlloc)-int(before.HeapAlloc), r.g.Weight()-weight
	if len(r.g.reads) != partitions || took > 2*more {
		t.Errorf("%d partitions take %d bytes and count for %d", len(r.g.reads), took, more)
	}
}
