package multinode

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestRecordAndUsageCommandsOnEveryNode(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(1, 2, 3)
	r.create("t", [][]int32{{1, 2}, {2, 3}, {3, 1}})
	r.create("single", [][]int32{{3}})
	expect := func(id int32, command, pattern string) {
		t.Helper()
		r.eventually(func() error {
			out, err := r.run(append(strings.Fields(command), "--admin", r.nodes[id].Admin)...)
			if err == nil && !regexp.MustCompile(pattern).MatchString(out) {
				err = fmt.Errorf("%s on node %d: no match for %s in\n%s", command, id, pattern, out)
			}
			return err
		})
	}
	expect(2, "topic add-partitions t --total 4", "now has 4")
	for p := range int32(4) {
		_, err := r.admin(2).ProduceTo(r.ctx(), "t", p, client.Record{Value: fmt.Append(nil, p)})
		r.must(err)
	}
	expect(1, "group reset-offsets g --topic t --topic single --to earliest --yes", "t/3")
	var metrics strings.Builder
	for _, id := range []int32{1, 2, 3} {
		expect(id, "topic consume t", "^0\n1\n2\n3\n$")
		expect(id, "segments t", "t/3\n")
		expect(id, "topic list", `\nt +4 +\S+ +276 B`)
		expect(id, "group list", `\ng .* 4\n`)
		text, err := r.admin(id).Metrics(r.ctx())
		r.must(err)
		metrics.WriteString(text)
	}
	if n := strings.Count(metrics.String(), `strandline_group_lag{group="g",topic="t"} 4`); n != 1 {
		t.Errorf("%d nodes report the lag", n)
	}
	r.nodes[3].Kill()
	expect(1, "topic consume t", "^0\n1\n2\n3\n$")
	expect(1, "topic list", `\nsingle +1 +\S+ +- `)
	expect(1, "group list", `\ng .* -\n`)
}
