package main

import (
	"io"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestVerifyCommand(t *testing.T) {
	s := newShell(t)
	stdout, stderr, code := s.run("verify")
	if code != 0 || stdout != "partitions: 2, segments: 1, repaired: 0, unreadable: 0\n" || !strings.Contains(stderr, "[2/2] orders/1") {
		t.Errorf("exit %d: %s%s", code, stdout, stderr)
	}
	if got := decode[[]verifyResult](t, s.must("verify", "orders/0", "--deep", "--json")); len(got) != 1 || got[0].Segments != 3 || got[0].Bytes == 0 {
		t.Errorf("%+v", got)
	}
	s.refused(1, "could not be verified", "verify", "orders/7")
	s.refused(2, "at most one", "verify", "a", "b")
	if printVerified(io.Discard, []verifyResult{{Unreadable: []client.Unreadable{{From: 1, End: 2}}}}) == nil {
		t.Error("an unreadable range does not fail the command")
	}
}
