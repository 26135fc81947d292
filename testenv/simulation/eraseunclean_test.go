package simulation

// Erase requests after an unclean election.

import (
	"io"
	"strings"
	"testing"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// divergeAfterOneRecord leaves a as the leader and b down, each with its own records from offset 1 on.
func divergeAfterOneRecord(w *world, a, b *machine, ofA, ofB []string) *partition {
	p := w.createOn("t", settings{"file.delete.delay.ms": "0", "min.insync.replicas": "1"}, b, a)
	w.produce(p, `{"id":"ana"}`)
	w.stopNodes(a)
	w.produce(p, ofB...)
	w.failOver(p, a, b)
	w.produce(p, ofA...)
	return p
}

func eraseAna(w *world, via *machine) (id string) {
	return checked(via.admin().EraseTopics(w.ctx, strings.NewReader("ana"), admin.EraseTopicsOptions{
		Matches: true, Targets: []admin.EraseTarget{{Topic: "t", Field: "id"}},
	}))(w).ID
}

func TestEraseEndsOnAnIdleLogWithADiscardedRemoteTail(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		const bob, discarded = `{"id":"bob"}`, `{"id":"ana"}`
		p := divergeAfterOneRecord(w, a, b, []string{bob}, []string{discarded, discarded, discarded})
		w.failOver(p, b, a)
		w.uploadAll(p, 4)
		w.failOver(p, a, b)
		w.startNodes(b)
		w.awaitInSync(p, a, b)
		r := w.awaitReceipt(eraseAna(w, c), admin.EraseReceipt.Ended)
		w.equal(r.State, admin.EraseComplete)
		w.wantNowhere(`"ana"`)
		w.wantRecords(p, atOffsets(1, bob))
		w.elect(p, b)
		w.produce(p, "later")
		w.wantRecords(p, atOffsets(1, bob), atOffsets(4, "later"))
	})
}

// Only the segment with the discarded tail has offset 0 in the bucket, so the switch cannot delete it.
func TestEraseEndsOnASwitchedLogWithADiscardedRemoteTail(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		const ana, bob = `{"id":"ana"}`, `{"id":"bob"}`
		p := w.createOn("t", settings{"file.delete.delay.ms": "0", "min.insync.replicas": "1"}, b, a)
		w.produce(p, ana)
		w.stopNodes(a)
		w.produce(p, ana, ana, ana)
		w.failOver(p, a, b)
		segments := remote.PartitionPrefix(p.id())
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: segments, Err: io.ErrClosedPipe, Sticky: true})
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.produce(p, bob)
		w.failOver(p, b, a)
		w.bucket.Clear()
		w.uploadAll(p, 4)
		w.failOver(p, a, b)
		w.startNodes(b)
		w.awaitInSync(p, a, b)
		w.switchTopic(c.admin())
		r := w.awaitReceipt(eraseAna(w, c), admin.EraseReceipt.Ended)
		w.equal(r.State, admin.EraseComplete)
		w.wantNowhere(`"ana"`)
		w.equal(w.awaitLeader(p).View().LocalLogStart, 4) // the rewrite spans the seal, so it stays remote
		w.produce(p, "later")
		for _, m := range []*machine{a, b} {
			w.crashNodes(m)
			w.startNodes(m)
			w.awaitInSync(p, a, b)
			w.elect(p, m)
			w.wantRecords(p, atOffsets(1, bob), atOffsets(4, "later"))
		}
		w.stopNodes(a, b, c)
		w.rebuild(true)
		w.startNodes(a, b, c)
		w.wantRecords(p, atOffsets(1, bob), atOffsets(4, "later"))
		w.killNodes(emptyDisk, a, b, c)
		w.rebuild(false)
		w.startNodes(a, b, c)
		w.awaitInSync(p, a, b)
		w.produce(p, "last")
		w.wantRecords(p, atOffsets(1, bob), atOffsets(4, "later", "last"))
		w.wantNowhere(`"ana"`)
	})
}

// Both logs have the same length, and a's is searched but not uploaded.
func TestEraseSearchesAgainAfterAnUncleanElection(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := divergeAfterOneRecord(w, a, b, []string{`{"id":"bob"}`}, []string{`{"buyer":"ana"}`})
		segments := remote.PartitionPrefix(p.id())
		w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: segments, Err: io.ErrClosedPipe, Sticky: true})
		id := eraseAna(w, c)
		w.failOver(p, b, a)
		w.bucket.Clear()
		w.startNodes(a)
		r := w.awaitReceipt(id, admin.EraseReceipt.Ended)
		w.equal(r.Blocked, []string{"topic t: t:field=buyer has a listed identifier in 1 record"})
		w.require(r.State == admin.EraseIncomplete && r.Searched && r.Records == 1, "the receipt: %+v", r)
	})
}
