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
}

// surveyed is the result of a surveyCall, also of one that failed.
type surveyed struct {
	Records map[int32]int64 // of the partitions that were read to their end
	Matched bitmap          // by dataset.Set.Index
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

// surveyTopic has the leaders read the partitions of t. The keys must be stored.
func (s *Service) surveyTopic(ctx context.Context, t control.Topic, sel selector, keys Keys) (findings, error) {
	records, matched := map[int32]int64{}, newBitmap(keys.Set.Len())
	partitions := broker.PartitionsOf(t)
	errs := s.o.Broker.FollowLeaders(ctx, broker.ThroughFailover, partitions, func(pending []int) []error {
		byLeader := map[tiers.NodeID][]int32{}
		for _, i := range pending {
			leader := s.o.Broker.LeaderOf(partitions[i])
			byLeader[leader] = append(byLeader[leader], int32(i))
		}
		var calls []surveyCall
		for node, indexes := range byLeader {
			calls = append(calls, surveyCall{sel, node, t.ID, indexes})
		}
		results, failures := s.survey.Scatter(ctx, calls, func(c surveyCall) tiers.NodeID { return c.Node })
		errs := make([]error, len(pending))
		for k, r := range results {
			maps.Copy(records, r.Records)
			for i := range min(len(matched), len(r.Matched)) {
				matched[i] |= r.Matched[i]
			}
			for _, index := range calls[k].Partitions {
				if _, counted := records[index]; !counted {
					position, _ := slices.BinarySearch(pending, int(index))
					errs[position] = failures[k]
				}
			}
		}
		return errs
	})
	if err := cmp.Or(errs...); err != nil {
		return findings{}, err
	}
	return newFindings(keys, records, matched), nil
}

func newFindings(keys Keys, records map[int32]int64, matched bitmap) findings {
	f := findings{records: make([]int64, len(records)), unmatched: new(keys.Set.Len())}
	for i := range f.records {
		f.records[i] = records[int32(i)]
	}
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
	out := surveyed{map[int32]int64{}, newBitmap(keys.Set.Len())}
	match := func(key []byte) bool {
		index, ok := keys.Set.Index(key)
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
		n, err := o.CountKeys(ctx, match)
		if err != nil {
			return out, err
		}
		out.Records[index] = n
	}
	return out, nil
}
