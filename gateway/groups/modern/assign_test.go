package modern

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// parse reads members such as "a(0,1)=0:1,1:0": a reads topics 0 and 1 and has
// partition 1 of the first and 0 of the second.
func parse(t *testing.T, members ...string) []*reader {
	t.Helper()
	var out []*reader
	for _, s := range members {
		r := &reader{has: map[int][]int32{}}
		name, rest, _ := strings.Cut(s, "(")
		reads, has, _ := strings.Cut(rest, ")=")
		if r.id = name; name[0] == '@' {
			r.instance = name
		}
		for _, f := range strings.FieldsFunc(reads, func(c rune) bool { return c == ',' }) {
			r.topics = append(r.topics, int(f[0]-'0'))
		}
		for _, f := range strings.FieldsFunc(has, func(c rune) bool { return c == ',' }) {
			r.has[int(f[0]-'0')] = append(r.has[int(f[0]-'0')], int32(f[2]-'0'))
		}
		out = append(out, r)
	}
	return out
}

func TestAssignors(t *testing.T) {
	for _, c := range []struct {
		assignor string
		counts   []int32
		members  []string
		want     string
	}{
		{uniform, []int32{4}, []string{"a(0)=", "b(0)="}, "a 0:0,2 b 0:1,3"},
		{uniform, []int32{4}, []string{"a(0)=0:0,0:1,0:2,0:3", "b(0)="}, "a 0:0,1 b 0:3,2"},
		{uniform, []int32{2, 2}, []string{"a(0,1)=0:0,0:1,1:0,1:1", "b(0,1)="}, "a 0:0 1:0 b 0:1 1:1"},
		{uniform, []int32{1, 1}, []string{"a(0,1)=", "b(0,1)="}, "a 0:0 b 1:0"},
		{uniform, []int32{3}, []string{"a(0)=0:0,0:2", "b(0)=0:1"}, "a 0:0,2 b 0:1"},
		{uniform, []int32{3}, []string{"a(0)=", "b()=0:1"}, "a 0:0,1,2 b"},
		{uniform, []int32{2}, []string{"a(0)=0:0,0:5", "b(0)=0:1"}, "a 0:0 b 0:1"},
		{uniform, []int32{2, 2}, []string{"a(0,1)=", "b(1)="}, "a 0:0,1 b 1:0,1"},
		{uniform, []int32{2}, []string{"a(0)=", "b(0)=", "c(0)="}, "a 0:0 b 0:1 c"},
		{ranges, []int32{3, 2}, []string{"a(0,1)=", "b(0,1)="}, "a 0:0,1 1:0 b 0:2 1:1"},
		{ranges, []int32{4}, []string{"a(0)=0:3", "@z(0)=", "@y(0)="}, "a 0:3 @z 0:2 @y 0:0,1"},
		{ranges, []int32{1}, []string{"b(0)=0:0", "a(0)="}, "b a 0:0"},
	} {
		rs := parse(t, c.members...)
		assignors()[c.assignor](rs, c.counts)
		var got []string
		for _, r := range rs {
			got = append(got, r.id)
			for t := range c.counts {
				if ps := r.has[t]; len(ps) > 0 {
					got = append(got, strings.ReplaceAll(strings.Trim(fmt.Sprint(t, ":", ps), "[]"), " ", ","))
				}
			}
		}
		if s := strings.NewReplacer(":,", ":", ",:", ":", "[", "").Replace(strings.Join(got, " ")); s != c.want {
			t.Errorf("%s of %v to %v:\n%s\nwant %s", c.assignor, c.counts, c.members, s, c.want)
		}
	}
}

// TestEverythingIsAssignedOnce for any subscriptions and previous assignments. The uniform assignor
// is also as balanced as possible, and takes partitions only from overloaded members.
func TestEverythingIsAssignedOnce(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		counts := rapid.SliceOfN(rapid.Int32Range(0, 6), 1, 5).Draw(rt, "partitions")
		alike := rapid.Bool().Draw(rt, "all read everything")
		rs := make([]*reader, rapid.IntRange(1, 6).Draw(rt, "members"))
		for i := range rs {
			rs[i] = &reader{id: fmt.Sprint(i), has: map[int][]int32{}}
			for topic := range counts {
				if alike || rapid.Bool().Draw(rt, "reads") {
					rs[i].topics = append(rs[i].topics, topic)
				}
			}
		}
		before := make([]map[[2]int32]bool, len(rs))
		for i := range before {
			before[i] = map[[2]int32]bool{}
		}
		for topic := range counts {
			for p := range counts[topic] + 1 {
				if i := rapid.IntRange(-1, len(rs)-1).Draw(rt, "had"); i >= 0 {
					rs[i].has[topic] = append(rs[i].has[topic], p)
					before[i][[2]int32{int32(topic), p}] = p < counts[topic]
				}
			}
		}
		name := rapid.SampledFrom(Assignors()).Draw(rt, "assignor")
		assignors()[name](rs, counts)
		n, gained, lost := make([]int, len(rs)), make([]int, len(rs)), make([]int, len(rs))
		owners := map[[2]int32]int{}
		for i, r := range rs {
			now := map[[2]int32]bool{}
			for topic, ps := range r.has {
				for _, p := range ps {
					id := [2]int32{int32(topic), p}
					if _, twice := owners[id]; twice || p >= counts[topic] || !slices.Contains(r.topics, topic) {
						rt.Fatalf("partition %v is of %s, twice: %v", id, r.id, twice)
					}
					owners[id], now[id] = i, true
					if n[i]++; !before[i][id] {
						gained[i]++
					}
				}
			}
			for id, there := range before[i] {
				if there && !now[id] && slices.Contains(r.topics, int(id[0])) {
					lost[i]++
				}
			}
		}
		for topic, readers := range readersOf(rs, len(counts)) {
			for p := range counts[topic] {
				if _, ok := owners[[2]int32{int32(topic), p}]; ok != (len(readers) > 0) {
					rt.Fatalf("%d read topic %d, and partition %d is assigned: %v", len(readers), topic, p, ok)
				}
			}
		}
		if name != uniform {
			return
		}
		for id, owner := range owners {
			for i, r := range rs {
				if slices.Contains(r.topics, int(id[0])) && n[i] < n[owner]-1 {
					rt.Fatalf("%d of %d could go to %d: %v", id, owner, i, n)
				}
			}
		}
		for i := range rs {
			if alike && gained[i] > 0 && lost[i] > 0 {
				rt.Fatalf("member %d lost %d and gained %d", i, lost[i], gained[i])
			}
		}
	})
}
