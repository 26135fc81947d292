package modern

import (
	"cmp"
	"slices"
)

// The assignors of KIP-848.
const (
	uniform = "uniform"
	ranges  = "range"
)

// Assignors lists the supported assignors, the default first.
func Assignors() []string { return []string{uniform, ranges} }

// assignors turn current assignments into targets that cover each subscribed partition once.
// counts holds each topic's partition count.
func assignors() map[string]func(rs []*reader, counts []int32) {
	return map[string]func([]*reader, []int32){uniform: assignUniform, ranges: assignRanges}
}

// reader is a member as assignors see it. Topics are indexes.
type reader struct {
	id, instance string
	topics       []int           // subscribed topics, sorted
	has          map[int][]int32 // partitions by topic
	n            int             // number of partitions across all topics
	turn         int             // index into topics of the next one to give up a partition, so that it keeps some of each
}

// readersOf returns the subscribers of each topic.
func readersOf(rs []*reader, topics int) [][]*reader {
	out := make([][]*reader, topics)
	for _, r := range rs {
		for _, t := range r.topics {
			out[t] = append(out[t], r)
		}
	}
	return out
}

// assignRanges gives each subscriber of a topic a range of adjacent partitions, in name order, so
// that members with the same subscription get the same partitions of each topic. Static members
// come first and keep their position across restarts.
func assignRanges(rs []*reader, counts []int32) {
	rs = slices.SortedFunc(slices.Values(rs), func(a, b *reader) int {
		switch {
		case (a.instance == "") != (b.instance == ""):
			return cmp.Compare(b.instance, a.instance)
		case a.instance != "":
			return cmp.Compare(a.instance, b.instance)
		}
		return cmp.Compare(a.id, b.id)
	})
	for _, r := range rs {
		clear(r.has)
	}
	for t, readers := range readersOf(rs, len(counts)) {
		from := int32(0)
		for i, r := range readers {
			to := from + (counts[t]-from)/int32(len(readers)-i)
			if (counts[t]-from)%int32(len(readers)-i) > 0 {
				to++
			}
			for p := from; p < to; p++ {
				r.has[t] = append(r.has[t], p)
			}
			from = to
		}
	}
}

// assignUniform balances partition counts as far as subscriptions allow, moving as few as
// possible.
func assignUniform(rs []*reader, counts []int32) {
	readers, taken := readersOf(rs, len(counts)), make([][]bool, len(counts))
	for t, n := range counts {
		taken[t] = make([]bool, n)
	}
	for _, r := range rs {
		for t, ps := range r.has {
			_, reads := slices.BinarySearch(r.topics, t)
			r.has[t] = slices.DeleteFunc(ps, func(p int32) bool { return !reads || p >= counts[t] })
			for _, p := range r.has[t] {
				taken[t][p] = true
			}
			r.n += len(r.has[t])
		}
	}
	for t, ps := range taken {
		for p, is := range ps {
			if !is && len(readers[t]) > 0 {
				least(readers[t]).take(t, int32(p))
			}
		}
	}
	level(rs, readers)
}

// level moves one partition at a time from the most loaded members, so none gets back what it
// gave up. With differing subscriptions one move can enable another. It terminates because each
// move lowers the sum of squared counts.
func level(rs []*reader, readers [][]*reader) {
	moves := 1
	fewest := make([]*reader, len(readers)) // by topic
	found := make([]int, len(readers))      // number of moves at which fewest was computed
	give := func(r *reader) bool {
		for range r.topics {
			t := r.topics[r.turn%len(r.topics)]
			r.turn++
			last := len(r.has[t]) - 1
			if last < 0 {
				continue
			}
			if found[t] != moves {
				fewest[t], found[t] = least(readers[t]), moves
			}
			if to := fewest[t]; to.n < r.n-1 {
				to.take(t, r.has[t][last])
				r.has[t] = r.has[t][:last]
				r.n--
				moves++
				return true
			}
		}
		return false
	}
	for moved := true; moved; {
		moved = false
		for n := slices.MaxFunc(rs, fewer).n; n > 1; n-- {
			for _, r := range rs {
				if r.n == n && give(r) {
					moved = true
				}
			}
		}
	}
}

func fewer(a, b *reader) int { return cmp.Compare(a.n, b.n) }

// least returns the first member with the fewest partitions.
func least(rs []*reader) *reader { return slices.MinFunc(rs, fewer) }

func (r *reader) take(t int, p int32) {
	r.has[t] = append(r.has[t], p)
	r.n++
}
