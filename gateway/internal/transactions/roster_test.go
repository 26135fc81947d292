package transactions

import (
	"fmt"
	"testing"

	"github.com/strandline-io/strandline/tiers"
)

func TestRosterKeepsNodesThatARebuildHasForgotten(t *testing.T) {
	const three = `{"nodes":[1,2,3],"published":[3,1]}`
	for _, c := range []struct {
		name, body string
		rebuilt    bool
		want       string
	}{
		{"first start", "", false, "{[1 4] []}"},
		{"corrupt", `{"nodes":[2],"published":7}`, false, "{[1 4] []}"},
		{"removed nodes", three, false, "{[1 4] [1]}"},
		{"rebuilt", three, true, "{[1 2 3 4] [1 3]}"},
		{"rebuilt without a list", "", true, "{[] []}"},
	} {
		if got := fmt.Sprint(decodeRoster([]byte(c.body)).with([]tiers.NodeID{4, 1}, c.rebuilt)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
