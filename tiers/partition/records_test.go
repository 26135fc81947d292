package partition

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

func drafted(at int64, sizes ...int) (rs []Record) {
	for i, n := range sizes {
		rs = append(rs, Record{Offset: 7, Timestamp: at, Value: []byte(strings.Repeat(fmt.Sprint(i), n))})
	}
	return rs
}

// TestDraft: records become as few batches as the limit allows, with offsets in order. One invalid
// record rejects all before any is written.
func TestDraft(t *testing.T) {
	now := time.UnixMilli(100_000)
	w := newWorld(t)
	w.now = func() time.Time { return now }
	w.config.MaxMessageBytes, w.config.TimestampBefore = 500, time.Second
	o := w.open()
	for _, c := range []struct {
		rs   []Record
		kind tiers.Kind
	}{
		{drafted(100_000, 10, 1000, 10), tiers.MessageTooLarge},
		{append(drafted(100_000, 400), drafted(1, 400)...), tiers.InvalidTimestamp},
	} {
		_, err := o.Draft(c.rs)
		wantKind(t, err, c.kind)
	}
	d, err := o.Draft(drafted(100_000, 100, 100, 100, 100, 400, 10))
	if err != nil || len(d.batches) != 4 || o.View().LogEnd != 0 {
		t.Fatalf("%d batches, %v, the log ends at %d", len(d.batches), err, o.View().LogEnd)
	}
	got, err := d.Append(t.Context())
	if err != nil || fmt.Sprint(got) != "[0 1 2 3 4 5]" {
		t.Fatal(got, err)
	}
	if all := readAll(t, o, ReadUncommitted); len(all) != 6 || all[4] != strings.Repeat("4", 400) {
		t.Fatal(all)
	}
	w.close(o)
	_, err = d.Append(t.Context())
	wantKind(t, err, tiers.Closed)
	_, err = o.Draft(drafted(100_000, 1))
	wantKind(t, err, tiers.Closed)
}

// TestPollMeetsDamage: the records before an unreadable batch are returned, and then an error
// explains how to skip it. Nothing is skipped silently.
func TestPollMeetsDamage(t *testing.T) {
	w := newWorld(t)
	d := w.drive()
	bad := many("c", "d")
	bad[batch.HeaderSize] = 0x7f     // the length of the first record
	batch.StampAppendTime(bad, 1000) // recomputes the CRC, as if a client had sent it
	d.must(many("a", "b"), bad, one("after"))
	wantOffsets(t, d.polled(onward("c", true)), 0, 2)
	for range 2 {
		response := d.poll(onward("c", true))
		d.runAll()
		a := d.responded(response)
		wantKind(t, a.err, tiers.CorruptMessage)
		if !strings.Contains(a.err.Error(), "offsets [2,4)") || !strings.Contains(a.err.Error(), "commit offset 4") {
			t.Error(a.err)
		}
	}
	w.rows.next["c"] = 4
	wantOffsets(t, d.polled(onward("c", true)), 4, 5)
	d.end()
}

// TestDraftWaitsForReplicas: a draft always gets acks=all semantics.
func TestDraftWaitsForReplicas(t *testing.T) {
	w := newWorld(t)
	w.id.Node, w.config.MinInSync = 1, 2
	w.id.Replication = Replication{Leader: 1, Replicas: []tiers.NodeID{1, 2}, InSync: []tiers.NodeID{1}}
	o := w.open()
	d, err := o.Draft(drafted(1, 10))
	if err != nil {
		t.Fatal(err)
	}
	_, err = d.Append(t.Context())
	wantKind(t, err, tiers.NotEnoughReplicas)
	w.close(o)
}
