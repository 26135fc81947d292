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
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers/deleter"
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
	checks  []pathCheck     // by part
	matched bitmap          // by dataset.Set.Index; nil unless the topics were surveyed

	trashed []trash.Topic // newest first
	scans   map[*part][]*trashScan

	controller trashHandling // set only for a dry run
}

// Submit records a request for the records that the topics have now, which is in the bucket when Submit
// returns. A dry run returns what the request would do instead, and changes no record.
func (s *Service) Submit(ctx context.Context, o Order) (client.EraseReceipt, error) {
	sub := &submission{Service: s, order: o, scans: map[*part][]*trashScan{}}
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
	if err := s.addTrashedNames(ctx, all); err != nil {
		return err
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
		Keys: list.Set.Len(), Prefix: list.PrefixLength > 0, Partitions: []client.ErasePartition{},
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
	if err := s.coverTrash(p, t, c.by); err != nil {
		return err
	}
	check, err := s.newPathCheck(ctx, t.Name, *by, c.named)
	r.parts, s.topics, s.checks = append(r.parts, p), append(s.topics, t), append(s.checks, check)
	return err
}

func (s *submission) count(ctx context.Context) error {
	r := s.request
	if slices.ContainsFunc(r.parts, func(p *part) bool { return len(p.Trash) > 0 }) {
		s.controller = s.askController(ctx)
	}
	err := s.prepare(ctx)
	if err == nil && !s.canSurvey() { // a node runs 0.3.0, so this is a single request
		counts, errs := onLeaders(ctx, s.Service, s.topics[0], r.parts[0], s.calls.count)
		for i, n := range counts {
			r.parts[0].Status.Partitions[i].Records = n
			r.parts[0].Status.Records += n
		}
		err = cmp.Or(errs...)
	}
	err = cmp.Or(err, s.deleteSets(context.WithoutCancel(ctx))) // Run deletes them if this node fails
	for _, p := range r.parts {
		p.addTrash(s.scans[p], len(p.Status.Partitions) == 0)
		if s.controller.warning != "" && p.Status.Trash != (client.EraseTrash{}) {
			p.Status.Warnings = append(p.Status.Warnings, s.controller.warning)
		}
		p.nameRelatives(s.relatives(p, r.parts))
	}
	r.ID = ""
	for _, p := range r.parts {
		p.Status.ID, p.Status.State = "", client.EraseDryRun
	}
	return err
}

// deleteSets deletes the data sets of a dry run.
func (s *submission) deleteSets(ctx context.Context) error {
	err := s.deleteList(ctx, s.request.ID)
	if err != nil || !slices.ContainsFunc(s.request.parts, (*part).previewsSurvivors) {
		return err
	}
	sets, err := s.listSets(ctx, setPrefix+s.request.ID)
	for _, set := range sets {
		err = errors.Join(err, s.deleteSet(ctx, set.ID))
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
	defer s.runner.Announce(context.WithoutCancel(ctx))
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

// prepare stores the list for the leaders, and reads the topics if the response or a check needs that.
func (s *submission) prepare(ctx context.Context) error {
	o, r := s.order, s.request
	counts := o.DryRun || o.List.Matches
	reads := counts || s.searchesRows() || slices.ContainsFunc(s.checks, pathCheck.needsRecords)
	if err := s.storeList(ctx); err != nil || !reads || !s.canSurvey() {
		return err
	}
	found, matched, err := s.surveyAll(ctx)
	if err != nil {
		return err
	}
	for i, p := range r.parts {
		if found[i].SurvivorsSkipped {
			p.Status.Warnings = append(p.Status.Warnings, survivorsSkipped)
		}
		for _, index := range slices.Sorted(maps.Keys(found[i].Tallies)) {
			p.addSurveyed(index, found[i])
			if o.DryRun {
				p.addRemoved(index, found[i].Tallies[index])
				p.setUndecodable(index, found[i].Tallies[index])
			}
		}
	}
	if counts && o.List.PrefixLength == 0 {
		s.matched, r.UnmatchedKeys = matched, new(o.List.Set.Len()-matched.count())
	}
	return nil
}

// searchesRows reports whether the search takes some line for a row of a table.
func (s *submission) searchesRows() bool {
	return s.request.parts[0].Search != nil && s.order.List.hasRows()
}

// surveyAll returns the result for each part, and the keys that have a record.
func (s *submission) surveyAll(ctx context.Context) (found []surveyed, matched bitmap, err error) {
	list, seen := s.order.List, s.order.List.newBitmap()
	found = make([]surveyed, len(s.topics))
	survey := func(i int) (surveyed, error) {
		p := s.request.parts[i]
		live, err := s.surveyTopic(ctx, s.topics[i], p.surveyCall(s.order.DryRun), seen)
		if err != nil {
			return live, err
		}
		return live, s.surveyTrash(ctx, p, seen) // last, because it needs the survivors that the leaders have found
	}
	for i := 0; err == nil && i < len(found); i++ {
		if found[i], err = survey(i); err == nil {
			err = s.checkPaths(ctx, s.topics[i].Name, s.checks[i], found[i])
		}
	}
	matched = list.matched(seen)
	if err != nil || !s.searchesRows() || !list.matchesRow(matched) {
		return found, matched, err
	}
	// A line that matches as written was not meant as a row, so its cells must cause no finding.
	id := setPrefix + s.request.ID + variantsSuffix
	if err = s.deleteSet(ctx, id); err == nil {
		err = s.o.Sets.Put(ctx, id, list.variantSet(matched))
	}
	for i := 0; err == nil && i < len(found); i++ {
		if found[i].hasFindings() {
			found[i], err = survey(i)
		}
	}
	return found, matched, err
}

// storeList stores the list and the data sets that are derived from it.
func (s *submission) storeList(ctx context.Context) error {
	list, id := s.order.List, setPrefix+s.request.ID
	set := list.Set
	if max(s.o.Broker.Format().Level(), s.order.level()) >= format.ListSpelling {
		set = set.Spelled(list.Encoding)
	}
	err := s.o.Sets.Put(ctx, id, set)
	if err == nil && list.folded != nil {
		err = s.o.Sets.Put(ctx, id+foldedSuffix, list.folded)
	}
	if search := s.request.parts[0].Search; err == nil && search != nil && search.Variants {
		err = s.o.Sets.Put(ctx, id+variantsSuffix, list.variants.Set())
	}
	return err
}

// deleteList deletes what storeList has stored.
func (s *Service) deleteList(ctx context.Context, id string) (err error) {
	for _, suffix := range []string{variantsSuffix, foldedSuffix, ""} {
		err = errors.Join(err, s.deleteSet(ctx, setPrefix+id+suffix))
	}
	return err
}

func (s *Service) deleteSet(ctx context.Context, id string) error {
	return s.o.Sets.Delete(ctx, s.o.Broker.DeletionChecks(), deleter.EraseList, id)
}

// listSets returns the data sets of erase requests whose IDs start with prefix. It skips the files of other programs.
func (s *Service) listSets(ctx context.Context, prefix string) ([]dataset.Info, error) {
	sets, err := s.o.Sets.List(ctx, prefix)
	foreign := func(set dataset.Info) bool { return !deleter.EraseList.Covers(dataset.Prefix + set.ID) }
	return slices.DeleteFunc(sets, foreign), err
}
