package erase

// A survey finds out which keys have records. It is a pass of its own before the request, because a
// rewrite that a crash interrupts would leave no trace of the keys that it had found.

import (
	"cmp"
	"context"
	"maps"
	"math/bits"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/selection"
)

// bitmap is a set of small numbers, laid out as client.Erase.Matches.
type bitmap []byte

func newBitmap(size int) bitmap    { return make(bitmap, (size+7)/8) }
func (b bitmap) add(i uint32)      { b[i/8] |= 1 << (i % 8) }
func (b bitmap) has(i uint32) bool { return b[i/8]>>(i%8)&1 == 1 }

// surveyCall addresses the partitions that one node leads, so that they share a bitmap.
type surveyCall struct {
	Selector   selector
	Node       tiers.NodeID
	Topic      tiers.TopicID
	Partitions []int32
	Others     bool // also count the other records of the keys whose survivor matches
}

// surveyed is the result of a surveyCall, also of one that failed.
type surveyed struct {
	Tallies map[int32]selection.Tally // of the partitions that were read to their end
	Matched bitmap                    // by dataset.Set.Index
}

// findings is the result for a topic. Without a survey, it has no more than records.
type findings struct {
	records   []int64 // by partition
	unmatched *int
	matches   bitmap // by position in Keys.Order
}

func (f findings) addTo(e client.Erase) client.Erase {
	e.UnmatchedKeys, e.Matches = f.unmatched, f.matches
	return e
}

func (s *Service) canSurvey(keys Keys) bool {
	return keys.PrefixLength == 0 && s.o.Broker.Format().Check(format.UnmatchedKeys) == nil
}

// surveyKeys surveys the topic of a request that is no part of a group.
func (s *Service) surveyKeys(ctx context.Context, t control.Topic, sel selector, keys Keys) (findings, error) {
	matched := newBitmap(keys.Set.Len())
	tallies, err := s.surveyTopic(ctx, t, sel, matched, false)
	if err != nil {
		return findings{}, err
	}
	f := newFindings(keys, matched)
	for i := range int32(len(tallies)) {
		f.records = append(f.records, tallies[i].Matched)
	}
	return f, nil
}

// surveyTopic has the leaders read the partitions of t, and adds the keys that they find to matched. The
// keys must be stored.
func (s *Service) surveyTopic(
	ctx context.Context, t control.Topic, sel selector, matched bitmap, others bool,
) (map[int32]selection.Tally, error) {
	tallies := map[int32]selection.Tally{}
	partitions := broker.PartitionsOf(t)
	errs := s.o.Broker.FollowLeaders(ctx, broker.ThroughFailover, partitions, func(pending []int) []error {
		byLeader := map[tiers.NodeID][]int32{}
		for _, i := range pending {
			leader := s.o.Broker.LeaderOf(partitions[i])
			byLeader[leader] = append(byLeader[leader], int32(i))
		}
		var calls []surveyCall
		for node, indexes := range byLeader {
			calls = append(calls, surveyCall{sel, node, t.ID, indexes, others})
		}
		results, failures := s.survey.Scatter(ctx, calls, func(c surveyCall) tiers.NodeID { return c.Node })
		errs := make([]error, len(pending))
		for k, r := range results {
			maps.Copy(tallies, r.Tallies)
			for i := range min(len(matched), len(r.Matched)) {
				matched[i] |= r.Matched[i]
			}
			for _, index := range calls[k].Partitions {
				if _, counted := tallies[index]; !counted {
					position, _ := slices.BinarySearch(pending, int(index))
					errs[position] = failures[k]
				}
			}
		}
		return errs
	})
	return tallies, cmp.Or(errs...)
}

func newFindings(keys Keys, matched bitmap) findings {
	f := findings{unmatched: new(keys.Set.Len())}
	for _, b := range matched {
		*f.unmatched -= bits.OnesCount8(b)
	}
	f.matches = newBitmap(len(keys.Order))
	for position, index := range keys.Order {
		if matched.has(index) {
			f.matches.add(uint32(position))
		}
	}
	return f
}

// surveyPartitions runs on a leader. It stops at the first partition that fails.
func (s *Service) surveyPartitions(ctx context.Context, c surveyCall) (surveyed, error) {
	keys, err := s.load(ctx, c.Selector)
	if err != nil {
		return surveyed{}, err
	}
	out := surveyed{map[int32]selection.Tally{}, newBitmap(keys.Set.Len())}
	match := func(key []byte) bool {
		index, ok := keys.index(key)
		if ok {
			out.Matched.add(index)
		}
		return ok
	}
	for _, index := range c.Partitions {
		o, err := s.o.Broker.OwnerByID(c.Topic, index)
		if err != nil {
			return out, err
		}
		records, err := s.records(c.Selector, o.Identity().ID, keys, match)
		if err != nil {
			return out, err
		}
		var tally selection.Tally
		records.Report = func(t selection.Tally) { tally = t }
		if !c.Others {
			records.Survivors = nil
		}
		if _, err := o.CountErased(ctx, partition.Erased{Records: records}); err != nil {
			return out, err
		}
		out.Tallies[index] = tally
	}
	return out, nil
}
