package kafka

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
)

// countingSession reports one partition, whose index is the number of requests that it has served.
type countingSession struct {
	requests int32
	open     *atomic.Int32
	followerSession
}

func (s *countingSession) Serve(context.Context, replica.Request) []replica.Report {
	s.requests++
	return []replica.Report{{Partition: tiers.PartitionID{Index: s.requests}}}
}

func (s *countingSession) Close() { s.open.Add(-1) }

func TestFollowerSessionBelongsToItsConnection(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	var open atomic.Int32
	r.node.newSession = func() followerSession {
		open.Add(1)
		return &countingSession{open: &open}
	}
	l := r.mustConnect(secretOf(2, "s")).(replica.SessionLeader)
	fetch := func(first bool, want int32) {
		t.Helper()
		got, kept, err := l.FetchInSession(t.Context(), nil, first, 0)
		if err != nil || !kept || len(got) != 1 || got[0].Partition.Index != want || open.Load() != 1 {
			t.Fatalf("request %d: %+v, kept: %t, error: %v, sessions: %d", want, got, kept, err, open.Load())
		}
	}
	fetch(true, 1)
	fetch(false, 2)
	fetch(true, 1)

	if _, err := l.Fetch(t.Context(), nil, 0); err != nil || open.Load() != 0 {
		t.Fatalf("a request without a session: %v, sessions: %d", err, open.Load())
	}
	if _, _, err := l.FetchInSession(t.Context(), nil, false, 0); !errors.Is(err, kerr.FetchSessionIDNotFound) {
		t.Fatalf("a request in the ended session: %v", err)
	}

	fetch(true, 1)
	_ = l.Close()
	await.True(t, "the end of the session", func() bool { return open.Load() == 0 })
}

// amendedSession answers a request with a wait only after an amendment, whose partition it reports.
type amendedSession chan []replica.Fetch

func (s amendedSession) Serve(ctx context.Context, r replica.Request) []replica.Report {
	report := replica.Report{}
	report.Records, report.Unsynced = []byte("first"), r.Unsynced
	if r.Wait > 0 {
		select {
		case fs := <-s:
			report.Partition, report.Records = fs[0].Partition, []byte("later")
		case <-ctx.Done():
		}
	}
	return []replica.Report{report}
}

func (s amendedSession) Amend(fs []replica.Fetch) { s <- fs }
func (amendedSession) Close()                     {}

func TestOverlapIsAgreedForEachConnection(t *testing.T) {
	r := newPeerRig(t, secretOf(1, "s"))
	r.node.newSession = func() followerSession { return make(amendedSession, 1) }
	l := r.mustConnect(secretOf(2, "s")).(replica.OverlappingLeader)
	var first []replica.Report
	for _, requested := range []bool{false, true} {
		if requested {
			l.RequestOverlap()
		}
		var kept bool
		var err error
		first, kept, err = l.FetchInSession(t.Context(), nil, true, 0)
		if err != nil || !kept || first[0].Unsynced != requested || l.Amendable() != requested {
			t.Fatalf("requested: %t, got %+v, amendable: %t, error: %v", requested, first, l.Amendable(), err)
		}
	}

	defer l.KeepRecords()()
	id, amended := tiers.PartitionID{Index: 7}, make(chan error)
	go func() { amended <- l.Amend(t.Context(), []replica.Fetch{{Partition: id}}) }()
	later, _, err := l.FetchInSession(t.Context(), nil, false, time.Hour)
	if err = errors.Join(err, <-amended); err != nil || later[0].Partition != id {
		t.Fatalf("the response to an amended request is %+v, %v", later, err)
	}
	if got := string(first[0].Records); got != "first" {
		t.Errorf("the kept records have become %q", got)
	}
}

func TestAmendmentWithoutASessionEndsTheConnection(t *testing.T) {
	l := newPeerRig(t, secretOf(1, "s")).mustConnect(secretOf(2, "s")).(replica.OverlappingLeader)
	if err := l.Amend(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Fetch(t.Context(), nil, 0); err == nil {
		t.Error("the leader has served a later request")
	}
}
