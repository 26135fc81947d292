package partition

import (
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// A busy leader is always syncing, so a follower that gets only synced records never reaches its log end.
func TestFollowerOfSyncedRecordsStaysInSync(t *testing.T) {
	now := time.Now()
	c := newClusterWith(t, 2, func(w *world) { w.now = func() time.Time { return now } })
	defer c.end()
	l := c.nodes[1]
	fetchDuringSync := func(s *state) error {
		s.unsynced = true
		l.publish(s)
		s.unsynced = false
		at, _ := c.nodes[2].Position()
		res, err := l.ReadReplica(ReplicaRequest{
			Node: 2, From: at.Next, CurrentEpoch: at.Epoch, FetchedEpoch: at.FetchedEpoch, MaxBytes: 1 << 20,
		})
		if err := c.take(2, reply{asked: at, f: Followed{Records: res.Records}, err: err}); err != nil {
			t.Fatal(err)
		}
		return s.local.Commit()
	}
	for synced := range tiers.Offset(8) {
		now = now.Add(replicaLag / 4)
		call := &appendCall{data: one("x")}
		call.header, _ = batch.Parse(call.data)
		l.step(func(s *state) { s.onAppend([]*appendCall{call}, fetchDuringSync) })
		l.runAll()
		if got := c.nodes[2].View().LogEnd; got != synced {
			t.Fatalf("the follower has %d records, of which the leader had synced %d", got, synced)
		}
	}
	if got := fmt.Sprint(c.first.rows.inSync); got != "[1 2]" {
		t.Errorf("in sync: %s", got)
	}
}
