package admin

import (
	"slices"
	"strings"
	"testing"
)

// A request that follows the leader is repeated, and its body is held outside the memory budget.
func TestOnlyRepeatableRequestsFollowTheLeader(t *testing.T) {
	var once []string
	for _, rt := range new(Server).routes() {
		method, path, _ := rt.split()
		if rest, ok := strings.CutPrefix(path, partitionPath); ok && !rt.followsLeader() {
			once = append(once, method+" "+rest)
		}
	}
	slices.Sort(once)
	want := []string{
		"DELETE /progress", "POST /import/batches", "POST /poll", "POST /produce", "POST /progress", "POST /reopen",
	}
	if !slices.Equal(once, want) {
		t.Errorf("the requests that run only once are %q, want %q", once, want)
	}
}
