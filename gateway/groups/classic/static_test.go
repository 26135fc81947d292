package classic

import (
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
)

// restarted is a restarted static member, which has lost its member ID.
func restarted(skip bool, topics ...string) Join {
	j := joining("@s")
	j.NewID, j.CanSkip, j.IDFirst = "@s-2", skip, true
	j.Protocols = []Protocol{{"range", append(metadata(topics...), "owns nothing"...)}}
	return j
}

// TestKIP345RestartWithoutRebalance: a static member, leader or not, gets its assignment back, and
// the previous holder of its instance ID is fenced.
func TestKIP345RestartWithoutRebalance(t *testing.T) {
	for _, c := range []struct {
		what     string
		names    []string
		skip     bool
		leader   string // as reported to the member
		reported int    // number of members in its response
	}{
		{"a follower", []string{"a", "@s"}, true, "a", 0},
		{"a leader that can skip", []string{"@s", "a"}, true, "@s-2", 2},
		{"a leader that cannot", []string{"@s", "a"}, false, "@s-1", 0},
	} {
		t.Run(c.what, func(t *testing.T) {
			r := stable(t, c.names...)
			got := r.is(r.join(restarted(c.skip, "t")), 0).Join
			if got.Member != "@s-2" || got.Generation != 1 || got.Leader != c.leader || got.Skip != (c.reported > 0) || len(got.Members) != c.reported {
				t.Errorf("received %+v", got)
			}
			if got := r.is(r.sync("@s-2", nil), 0).Sync; string(got.Assignment) != "for @s-1" {
				t.Errorf("is to do %+v", got)
			}
			if r.g.state != Stable || r.g.generation != 1 {
				t.Errorf("%s, generation %d", r.g.state, r.g.generation)
			}
			old := Identity{"@s-1", "@s"}
			wantKind(t, "a heartbeat of the old one", r.g.Heartbeat(r.now, old, 1), tiers.FencedInstance)
			wantKind(t, "a commit of the old one", r.g.Commit(r.now, old, 1), tiers.FencedInstance)
			j := restarted(true, "t")
			j.Identity = old
			r.is(r.join(j), tiers.FencedInstance)
		})
	}
}

// TestKIP345RestartWithRebalance: a change that affects other members causes a rebalance.
func TestKIP345RestartWithRebalance(t *testing.T) {
	r := stable(t, "a", "@s")
	s := r.join(restarted(true, "t", "new topic"))
	r.waits(s)
	r.state(Preparing, 1, "a", "@s-2")
	again := restarted(true, "t")
	again.NewID = "@s-3"
	third := r.join(again) // while others join
	r.is(s, tiers.FencedInstance)
	r.is(r.again("a"), 0)
	r.is(third, 0)

	follower := r.sync("@s-3", nil)
	again.NewID = "@s-4"
	fourth := r.join(again) // while the leader assigns to a member that is gone
	r.is(follower, tiers.FencedInstance)
	r.is(r.sync("a", map[string][]byte{"@s-3": []byte("t/0")}), tiers.RebalanceInProgress)
	r.is(r.again("a"), 0)
	r.is(fourth, 0)
	r.syncAll()
	r.state(Stable, 3, "a", "@s-4")

	other := restarted(true, "t")
	other.Protocols = []Protocol{{"robin", nil}, other.Protocols[0]}
	other.NewID = "@s-5"
	r.is(r.join(other), 0)
	r.state(Stable, 3, "a", "@s-5") // the shared protocol stays
}

// TestRestartAfterACommitOfAnEndedHistory: the old assignment is also invalid for the member's
// replacement, which would otherwise be rejected and rejoin indefinitely.
func TestRestartAfterACommitOfAnEndedHistory(t *testing.T) {
	r := stable(t, "a", "@s")
	r.g.Outdated(Identity{"@s-1", "@s"}, 1)
	s := r.join(restarted(true, "t"))
	r.waits(s)
	r.is(r.again("a"), 0)
	if got := r.is(s, 0).Join; got.Generation != 2 {
		t.Errorf("received %+v", got)
	}
	r.syncAll()
	r.state(Stable, 2, "a", "@s-2")
	r.is(r.sync("@s-2", nil), 0)
}

// TestStaticMemberThatNeverReturns goes when its session ends, like any other.
func TestStaticMemberThatNeverReturns(t *testing.T) {
	r := stable(t, "@s")
	r.pass(10 * time.Second)
	r.state(Empty, 2)
}

// TestGivenIDTakesNoPlace: a client that joins with a pending member ID and another member's
// instance ID would duplicate that instance. Such a group could not be restored after a restart.
func TestGivenIDTakesNoPlace(t *testing.T) {
	r := stable(t, "a", "@s")
	j := joining("b")
	j.IDFirst = true
	j.Member = r.is(r.join(j), tiers.MemberIDRequired).Join.Member
	j.Instance = "@s"
	r.is(r.join(j), tiers.FencedInstance)
	wantKind(t, "a heartbeat of who has the place", r.g.Heartbeat(r.now, Identity{"@s-1", "@s"}, 1), 0)
	j.Instance = ""
	r.waits(r.join(j))
}
