package main

import (
	"io"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestVerifyCommand(t *testing.T) {
	s := newShell(t)
	stdout, stderr, code := s.run("verify")
	if code != 0 || stdout != "partitions: 2, local and remote segments: 1, repaired: 0, unreadable: 0\n" || !strings.Contains(stderr, "[2/2] orders/1") {
		t.Errorf("exit %d: %s%s", code, stdout, stderr)
	}
	if got := decode[[]verifyResult](t, s.must("verify", "orders/0", "--deep", "--json")); len(got) != 1 || got[0].Segments != 3 || got[0].Bytes == 0 {
		t.Errorf("%+v", got)
	}
	s.rejected(1, "could not be verified", "verify", "orders/7")
	s.rejected(2, "at most one", "verify", "a", "b")
	if printVerified(io.Discard, []verifyResult{{Unreadable: []client.Unreadable{{From: 1, End: 2}}}}) == nil {
		t.Error("an unreadable range does not fail the command")
	}
}

func TestVerifyPrintsTheFindingsOnFollowers(t *testing.T) {
	const missing = "[0,1): the oldest segments are missing"
	for name, c := range map[string]struct {
		found client.VerifiedFollower
		want  string // before the totals
		fails bool
	}{
		"intact": {client.VerifiedFollower{Node: 1, Segments: 1}, "", false},
		"repaired": {
			client.VerifiedFollower{Node: 1, Repairs: []string{"[1,2)"}},
			"events/0: repaired the follower on node 1: [1,2)\n", false,
		},
		"damaged": {
			client.VerifiedFollower{Node: 1, Problems: []string{missing}},
			"events/0: the follower on node 1: " + missing + "\n", true,
		},
	} {
		result := verifyResult{Topic: "events"}
		result.addFollower(c.found)
		var out strings.Builder
		err := printVerified(&out, []verifyResult{result})
		if got, _, _ := strings.Cut(out.String(), "partitions: 1"); got != c.want || (err != nil) != c.fails {
			t.Errorf("%s: printed %q and returned %v", name, out.String(), err)
		}
	}
}

func TestUnreadableRangeIsNamedUntilAccepted(t *testing.T) {
	s := newShell(t)
	s.must("topic", "config", "orders", "--set", "local.retention.bytes=1")
	s.must("topic", "retain", "orders")
	if err := s.bucket.Delete(t.Context(), s.bucket.Keys("topics/")...); err != nil {
		t.Fatal(err)
	}
	s.rejected(1, "unreadable", "verify", "orders")
	s.shows("offsets [0,2) are unreadable", "topic", "describe", "orders")
	s.shows("offsets [0,2) remain unreadable", "topic", "reopen", "orders/0")
	s.shows("accepted the loss of the unreadable records at offsets [0,2)", "topic", "reopen", "orders/0", "--accept-loss")
}

func TestVerifyAdvisesAcceptingALossOnlyAfterReadingEveryReplica(t *testing.T) {
	for _, unchecked := range []bool{false, true} {
		result := verifyResult{Topic: "events", Unreadable: []client.Unreadable{{End: 1, Tier: "remote"}}}
		result.addFollower(client.VerifiedFollower{Node: 2, Unchecked: unchecked})
		err := printVerified(io.Discard, []verifyResult{result})
		if err == nil || strings.Contains(err.Error(), "--accept-loss") == unchecked {
			t.Errorf("unchecked %t: %v", unchecked, err)
		}
	}
}

func TestSweepRepairsMissingSegments(t *testing.T) {
	s := newShell(t)
	s.shows("deleted 0 objects", "sweep")
	reads := len(s.bucket.Calls(memory.OpAny&^memory.OpList, "topics/"))
	s.must("sweep")
	if more := s.bucket.Calls(memory.OpAny&^memory.OpList, "topics/")[reads:]; len(more) > 0 {
		t.Errorf("an intact bucket cost more than listings: %+v", more)
	}
	if err := s.bucket.Delete(t.Context(), s.bucket.Keys("topics/")[0]); err != nil {
		t.Fatal(err)
	}
	s.rejected(1, "segments are missing", "sweep", "--dry-run")
	s.shows("1 segment missing from the bucket, 1 repaired", "sweep")
	s.shows("repaired: 0, unreadable: 0", "verify", "--deep")
}
