package erase

import (
	"slices"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestPartFinishesOnlyWhenEveryCopyIsGone(t *testing.T) {
	order := []step{rewriteLog, removeFiles, removeObjects, removeWAL, clearCaches}
	for _, c := range []struct {
		at             step
		result         result
		offline, steps int
		end            step
	}{
		{rewriteLog, removed, 0, 5, finishPart},
		{rewriteLog, removed, 1, 5, retryLater},
		{rewriteLog, unfinished, 0, 1, retryLater},
		{rewriteLog, needsOperator, 0, 1, retryLater},
		{removeFiles, unfinished, 0, 4, retryLater},
		{removeObjects, unfinished, 0, 4, retryLater},
		{removeObjects, needsOperator, 0, 5, retryLater},
		{removeWAL, unfinished, 0, 4, retryLater},
		{clearCaches, unfinished, 0, 5, retryLater},
	} {
		var done results
		var taken []step
		next := done.next(c.offline)
		for ; next < retryLater; next = done.next(c.offline) {
			taken, done[next] = append(taken, next), removed
			if next == c.at {
				done[next] = c.result
			}
		}
		if !slices.Equal(taken, order[:c.steps]) || next != c.end {
			t.Errorf("%+v: the steps %v end with %v", c, taken, next)
		}
	}
}

func TestPartIsCompleteOnlyIfTheUserAcceptedWhatStays(t *testing.T) {
	for _, c := range []struct {
		finding     client.EraseFinding
		undecodable int64
		accept      bool
		want        string
	}{
		{client.EraseFinding{Others: 1}, 0, false, client.EraseComplete},
		{client.EraseFinding{Records: 1}, 0, true, client.EraseIncomplete},
		{client.EraseFinding{Records: 1, Dismissed: true}, 1, true, client.EraseComplete},
		{client.EraseFinding{Records: 1, Dismissed: true}, 1, false, client.EraseIncomplete},
	} {
		st := client.Erase{Findings: []client.EraseFinding{c.finding}}
		st.Undecodable = []client.EraseUndecodable{{Records: c.undecodable}}
		if got := outcomeOf(st, c.accept); got.state != c.want {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
