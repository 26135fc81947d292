package erase

// Accepting a request, or counting what it would erase.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
)

// Order is what a user asks for.
type Order struct {
	List        List
	Targets     []client.EraseTarget
	Dismiss     []string // as in client.EraseTopicsOptions
	RequestedBy string

	AcceptUndecodable bool
	DryRun            bool
	// Single keeps no receipt, so that the request needs only format level 2. The order must compare the
	// keys of one topic as they are.
	Single bool
}

// level returns the format level that an order needs.
func (o Order) level() format.Level {
	switch {
	case o.List.IgnoreCase || slices.ContainsFunc(o.Targets, func(t client.EraseTarget) bool { return t.Key != "" }):
		return format.KeyReadings
	case o.Single:
		return format.RecordPolicies
	}
	return format.EraseGroups
}

// submission is a request that is not stored yet.
type submission struct {
	*Service
	order   Order
	request *request
	topics  []control.Topic // by part
	matched bitmap          // by dataset.Set.Index; nil unless the topics were surveyed
}

// Submit records a request for the records that the topics have now, which is in the bucket when Submit
// returns. A dry run returns what the request would do instead, and changes no record.
func (s *Service) Submit(ctx context.Context, o Order) (client.EraseReceipt, error) {
	sub := &submission{Service: s, order: o}
	if err := sub.plan(ctx); err != nil {
		return client.EraseReceipt{}, err
	}
	run := sub.start
	if o.DryRun {
		run = sub.count
	}
	if err := run(ctx); err != nil {
		return client.EraseReceipt{}, err
	}
	out := sub.request.receipt()
	if sub.matched != nil && o.List.Matches {
		out.Matches = sub.matched.inOrder(o.List.order)
	}
	return out, nil
}

// plan checks the order, and creates a part for each topic.
func (s *submission) plan(ctx context.Context) error {
	o, b := s.order, s.o.Broker
	if err := b.Refresh(ctx); err != nil { // a prefix must cover the topics that were just created
		return err
	}
	all := map[string]control.Topic{}
	for _, t := range b.Catalog().Topics() {
		all[t.Name] = t
	}
	chosen, err := choose(o.Targets, slices.Collect(maps.Keys(all)))
	if err = cmp.Or(err, b.Format().Check(o.level())); err != nil {
		return err
	}
	names, now := slices.Sorted(maps.Keys(chosen)), b.Now().UTC()
	dismissed, err := dismissals(o.Dismiss, names)
	if err != nil {
		return err
	}
	s.request = &request{
		ID: newID(now), Parts: len(chosen), single: o.Single,
		RequestedBy: o.RequestedBy, RequestedAt: now, AcceptUndecodable: o.AcceptUndecodable,
	}
	for _, name := range names {
		if err := s.addPart(ctx, all[name], chosen[name], dismissed[name]); err != nil {
			return err
		}
	}
	return nil
}

func (s *submission) addPart(ctx context.Context, t control.Topic, c choice, dismissed []string) error {
	r, list := s.request, s.order.List
	by, err := s.pin(t, c, list)
	if err != nil {
		return err
	}
	p := &part{Selector: selector{ID: r.ID, PrefixLength: list.PrefixLength}, TopicID: t.ID, Status: client.Erase{
		ID: r.ID, Topic: t.Name, State: client.EraseRewriting, RequestedAt: r.RequestedAt,
		Keys: list.Set.Len(), Prefix: list.PrefixLength > 0,
	}}
	for _, partition := range t.Partitions {
		p.Status.Partitions = append(p.Status.Partitions, client.ErasePartition{Partition: partition.Index})
	}
	if !r.single {
		p.Selector.ID, p.Selector.Group, p.Selector.By = fmt.Sprintf("%s.%d", r.ID, len(r.parts)), r.ID, by
		p.Status.TopicID, p.Status.By = t.ID.String(), by
	}
	if !list.Literal && s.o.Broker.Format().Check(format.EraseSearch) == nil {
		p.Search = &searchPlan{Text: list.isText(), Variants: list.hasVariants(), Dismissed: dismissed}
	}
	r.parts, s.topics = append(r.parts, p), append(s.topics, t)
	p.Status.Warnings, err = s.checkSchemas(ctx, t.Name, *by, c.named)
	return err
}

func (s *submission) count(ctx context.Context) error {
	r := s.request
	err := s.prepare(ctx)
	if err == nil && !s.canSurvey() { // a node runs 0.3.0, so this is a single request
		counts, errs := onLeaders(ctx, s.Service, s.topics[0], r.parts[0], s.calls.count)
		for i, n := range counts {
			r.parts[0].Status.Partitions[i].Records = n
			r.parts[0].Status.Records += n
		}
		err = cmp.Or(errs...)
	}
	err = cmp.Or(err, s.deleteList(context.WithoutCancel(ctx), r.ID)) // Run deletes it if this node fails
	r.ID = ""
	for _, p := range r.parts {
		p.Status.ID, p.Status.State = "", client.EraseDryRun
	}
	return err
}

// start stores the request last, so that it never waits for a node that has failed before storing its list.
func (s *submission) start(ctx context.Context) error {
	r := s.request
	for i, p := range r.parts {
		if err := s.bind(ctx, s.topics[i], p); err != nil {
			return err
		}
	}
	if err := s.o.Broker.Format().Require(ctx, s.order.level()); err != nil {
		return err
	}
	err := s.prepare(ctx)
	for i := 0; err == nil && !r.single && i < len(r.parts); i++ {
		err = s.save(ctx, r.parts[i])
	}
	if err != nil {
		_ = s.deleteList(context.WithoutCancel(ctx), r.ID) // Run deletes it otherwise, and the parts
		return fmt.Errorf("nothing was erased: %w", err)
	}
	defer s.wakeController(context.WithoutCancel(ctx))
	if err := s.commit(ctx); err != nil { // the write may still take effect, so the list stays
		return fmt.Errorf("request %s may have started: %w", r.ID, err)
	}
	return s.publish(ctx, r.ID)
}

// commit writes the document that starts the request.
func (s *submission) commit(ctx context.Context) error {
	r := s.request
	if !r.single {
		return s.o.Documents.Update(ctx, groupKind, r.ID, func([]byte) ([]byte, error) { return json.Marshal(r) })
	}
	if s.o.Broker.Format().Level() >= format.UnmatchedKeys {
		r.parts[0].Status.UnmatchedKeys = r.UnmatchedKeys
	}
	return s.save(ctx, r.parts[0])
}

func (s *submission) canSurvey() bool { return s.o.Broker.Format().Check(format.UnmatchedKeys) == nil }

// prepare stores the list for the leaders, and reads the topics if the response needs their counts.
func (s *submission) prepare(ctx context.Context) error {
	o, r := s.order, s.request
	set := o.List.Set
	if max(s.o.Broker.Format().Level(), o.level()) >= format.ListSpelling {
		set = set.Spelled(o.List.Encoding)
	}
	err := s.o.Sets.Put(ctx, setPrefix+r.ID, set)
	if search := r.parts[0].Search; err == nil && search != nil && search.Variants {
		err = s.storeVariants(ctx)
	}
	if err != nil || !o.DryRun && !o.List.Matches || !s.canSurvey() {
		return err
	}
	matched := newBitmap(set.Len())
	for i, p := range r.parts {
		found, err := s.surveyTopic(ctx, s.topics[i], p.surveyCall(o.DryRun), matched)
		if err != nil {
			return err
		}
		for _, index := range slices.Sorted(maps.Keys(found.Tallies)) {
			p.addSurveyed(index, found)
			if o.DryRun {
				p.addRemoved(index, found.Tallies[index])
				p.setUndecodable(index, found.Tallies[index])
			}
		}
	}
	if o.List.PrefixLength == 0 {
		s.matched, r.UnmatchedKeys = matched, new(set.Len()-matched.count())
	}
	return nil
}

// storeVariants stores the other readings of the list. A line that matches as written was not meant as a row
// of a table, so the topics are read first if any line could be one.
func (s *submission) storeVariants(ctx context.Context) error {
	list := s.order.List
	matched := newBitmap(list.Set.Len())
	for i := 0; list.hasRows() && i < len(s.topics); i++ {
		call := surveyCall{Selector: s.request.parts[i].Selector, Topic: s.topics[i].ID}
		if _, err := s.surveyTopic(ctx, s.topics[i], call, matched); err != nil {
			return err
		}
	}
	return s.o.Sets.Put(ctx, setPrefix+s.request.ID+variantsSuffix, list.variantSet(matched))
}

// deleteList deletes the list of a request and its other readings.
func (s *Service) deleteList(ctx context.Context, id string) error {
	return errors.Join(s.o.Sets.Delete(ctx, setPrefix+id+variantsSuffix), s.o.Sets.Delete(ctx, setPrefix+id))
}
