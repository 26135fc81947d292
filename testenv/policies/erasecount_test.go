package policies

import (
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// The snapshot predates the rewrite, so the request that a rebuild restores finds nothing to erase.
func TestEraseCountIsALowerBoundAfterARebuild(t *testing.T) {
	l := newEventLog(t, map[string]string{})
	l.produce("events", "customer-1", "address of 1", "customer-2", "address of 2")
	rewrite := l.node.Scheduler.Hold("clean.pass", "events") // until the snapshot is written
	deletion := l.node.Scheduler.Hold("remove.drop", "events")
	l.startErase("customer-1")
	rewrite.Open()
	l.awaitErase(func(e client.Erase) bool { return e.State == client.EraseCleaning })
	defer deletion.Open()
	l.node = l.node.Rebuild()
	if done := l.wantErased(); done.Records != 1 && !done.Interrupted {
		t.Errorf("one record was erased, but the request claims exactly %d", done.Records)
	}
}
