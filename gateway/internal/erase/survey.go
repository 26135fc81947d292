package erase

// A survey finds out which keys have records, and searches the other records. It is a pass of its own
// before the rewrite, which would leave no trace of what it had found if a crash interrupted it.

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/bits"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/selection"
)

// bitmap is a set of small numbers, laid out as client.Erase.Matches.
type bitmap []byte

func newBitmap(size int) bitmap    { return make(bitmap, (size+7)/8) }
func (b bitmap) add(i uint32)      { b[i/8] |= 1 << (i % 8) }
func (b bitmap) has(i uint32) bool { return b[i/8]>>(i%8)&1 == 1 }

func (b bitmap) count() (n int) {
	for _, eight := range b {
		n += bits.OnesCount8(eight)
	}
	return n
}

// inOrder returns the positions in order whose numbers b has.
func (b bitmap) inOrder(order []uint32) bitmap {
	out := newBitmap(len(order))
	for position, index := range order {
		if b.has(index) {
			out.add(uint32(position))
		}
	}
	return out
}

// surveyCall addresses the partitions that one node leads, so that they share a bitmap.
type surveyCall struct {
	Selector   selector
	Node       tiers.NodeID
	Topic      tiers.TopicID
	Partitions []int32
	Others     bool // also count the other records of the keys whose survivor matches

	Search     *searchPlan            `json:",omitempty"`
	Exhaustive bool                   `json:",omitempty"` // the search samples nothing
	Bounds     []partition.EraseBound `json:",omitempty"` // by partition; nil in a dry run

	// StoreSurvivors lets a dry run count the trash of the keys whose survivor matches. Releases up to 0.6.0 ignore it.
	StoreSurvivors bool `json:",omitempty"`
}

// surveyed is the result of a surveyCall, also of one that failed.
type surveyed struct {
	Tallies map[int32]selection.Tally // of the partitions that were read to their end
	Matched bitmap                    // see Keys.seen

	Findings map[int32][]client.EraseFinding `json:",omitempty"` // has every partition that was searched
	Tips     map[int32]tip                   `json:",omitempty"` // of the records read; absent up to 0.4.0
	Schemas  schemaPaths                     `json:",omitempty"`

	SurvivorsSkipped bool `json:",omitempty"` // despite StoreSurvivors
}

func newSurveyed(matched bitmap) surveyed {
	return surveyed{
		Tallies: map[int32]selection.Tally{}, Matched: matched,
		Findings: map[int32][]client.EraseFinding{}, Tips: map[int32]tip{}, Schemas: schemaPaths{},
	}
}

func (s surveyed) hasFindings() bool {
	for _, findings := range s.Findings {
		if len(findings) > 0 {
			return true
		}
	}
	return false
}

// surveyCall returns a call without a node and partitions.
func (r *part) surveyCall(dryRun bool) surveyCall {
	c := surveyCall{Selector: r.Selector, Topic: r.TopicID, Others: dryRun, Search: r.Search, Exhaustive: dryRun}
	c.StoreSurvivors = dryRun && r.previewsSurvivors()
	for i := range r.Bounds {
		c.Bounds = append(c.Bounds, r.Bounds[i].EraseBound)
	}
	return c
}

// previewsSurvivors reports whether the live log decides about some records in the topic's own trash.
func (r *part) previewsSurvivors() bool { return r.Selector.erasesOthers() && r.listsTrash(r.TopicID) }

// surveyTopic has the leaders read the partitions of t, and adds the keys that they find to matched. The
// keys must be stored.
func (s *Service) surveyTopic(
	ctx context.Context, t control.Topic, call surveyCall, matched bitmap,
) (surveyed, error) {
	all := newSurveyed(matched)
	partitions := broker.PartitionsOf(t)
	errs := s.o.Broker.FollowLeaders(ctx, broker.ThroughFailover, partitions, func(pending []int) []error {
		byLeader := map[tiers.NodeID][]int32{}
		for _, i := range pending {
			leader := s.o.Broker.LeaderOf(partitions[i])
			byLeader[leader] = append(byLeader[leader], int32(i))
		}
		var calls []surveyCall
		for call.Node, call.Partitions = range byLeader {
			calls = append(calls, call)
		}
		results, failures := s.survey.Scatter(ctx, calls, func(c surveyCall) tiers.NodeID { return c.Node })
		errs := make([]error, len(pending))
		for k, r := range results {
			maps.Copy(all.Tallies, r.Tallies)
			maps.Copy(all.Findings, r.Findings)
			maps.Copy(all.Tips, r.Tips)
			maps.Copy(all.Schemas, r.Schemas)
			all.SurvivorsSkipped = all.SurvivorsSkipped || r.SurvivorsSkipped
			for i := range min(len(matched), len(r.Matched)) {
				matched[i] |= r.Matched[i]
			}
			for _, index := range calls[k].Partitions {
				if _, counted := all.Tallies[index]; !counted {
					position, _ := slices.BinarySearch(pending, int(index))
					errs[position] = failures[k]
				}
			}
		}
		return errs
	})
	if err := cmp.Or(errs...); err != nil {
		return all, fmt.Errorf("counting the records of %s failed: %w", t.Name, err)
	}
	return all, nil
}

// surveyPartitions runs on a leader. It stops at the first partition that fails.
func (s *Service) surveyPartitions(ctx context.Context, c surveyCall) (surveyed, error) {
	keys, err := s.load(ctx, c.Selector)
	if err != nil {
		return surveyed{}, err
	}
	variants, err := s.loadVariants(ctx, c.Selector, c.Search)
	if err != nil {
		return surveyed{}, err
	}
	keys.seen = keys.newBitmap()
	out := newSurveyed(keys.seen)
	newJudge, err := s.judges(c.Topic, c.Selector.compared(), keys)
	if err != nil {
		return out, err
	}
	j := newJudge(ctx)
	j.lookups.known = s.knownIDsOf(c.Selector)
	for _, index := range c.Partitions {
		o, err := s.o.Broker.OwnerByID(c.Topic, index)
		if err != nil {
			return out, err
		}
		end := o.View().HighWatermark
		if c.Bounds != nil {
			end = min(end, o.EraseEnd(c.Bounds[index]))
		}
		tally, findings, err := s.surveyPartition(ctx, c, o, j, variants, &out.SurvivorsSkipped)
		// The records of a finding may go with their key's survivor. That takes two more reads, and is rare.
		if err == nil && !c.Others && c.Selector.erasesOthers() && slices.ContainsFunc(findings, client.EraseFinding.Open) {
			exact := c
			exact.Others = true
			tally, findings, err = s.surveyPartition(ctx, exact, o, j, variants, &out.SurvivorsSkipped)
		}
		if err != nil {
			return out, err
		}
		out.Tallies[index], out.Tips[index], out.Schemas = tally, tipAt(o, end), j.schemaPaths()
		if c.Search != nil {
			out.Findings[index] = findings
		}
	}
	return out, nil
}

func (s *Service) surveyPartition(
	ctx context.Context, c surveyCall, o *partition.Owner, j *judge, variants *dataset.Set, skipped *bool,
) (tally selection.Tally, findings []client.EraseFinding, err error) {
	records := s.records(c.Selector, o.Identity().ID.Index, func(context.Context) *judge { return j })
	records.Report = func(t selection.Tally) { tally = t }
	records.StoreSurvivors = c.StoreSurvivors
	if store, ok := records.Survivors.(survivorStore); ok {
		store.skipped = skipped
		records.Survivors = store
	}
	if !c.Others {
		records.Survivors = nil
	}
	if c.Search != nil {
		search := newSearcher(j, *c.Search, variants, c.Exhaustive)
		records.Observe = search.observe
		records.Report = func(t selection.Tally) { tally, findings = t, search.result() }
	}
	_, err = o.CountErased(ctx, partition.Erased{Records: records})
	return tally, findings, err
}

// loadVariants returns the other readings of a list, or nil if the search, which may be nil, has none.
func (s *Service) loadVariants(ctx context.Context, sel selector, search *searchPlan) (set *dataset.Set, err error) {
	if search != nil && search.Variants {
		set, err = s.o.Sets.Load(ctx, sel.listID()+variantsSuffix)
	}
	return set, err
}
