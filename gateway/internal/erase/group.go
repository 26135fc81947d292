package erase

// A group is a request for several topics, or by a field or a header. Each topic has a part, which is a
// request like any other, except that the parts share their keys and finish together.
//
// The documents cannot be written atomically. The parts come first, and nothing happens to a part until
// its group is stored, so a request starts for all of its topics or for none.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const groupKind = "erase-group"

// group is the document of a group (docs/internals/format/erase-requests.md).
type group struct {
	ID                string    `json:"id"`
	Parts             int       `json:"parts"`
	RequestedBy       string    `json:"requested_by"`
	RequestedAt       time.Time `json:"requested_at"`
	EndedAt           time.Time `json:"ended_at,omitzero"`
	AcceptUndecodable bool      `json:"accept_undecodable,omitempty"`
	UnmatchedKeys     *int      `json:"unmatched_keys,omitempty"`
	Failure           string    `json:"failure,omitempty"` // of the last attempt to finish
	FailingFrom       time.Time `json:"failing_from,omitzero"`

	parts []*request // by topic name
}

func (g *group) ended() bool { return !g.EndedAt.IsZero() }

// Order is a request for a group.
type Order struct {
	Keys              Keys
	Targets           []client.EraseTarget
	RequestedBy       string
	AcceptUndecodable bool
}

// newGroup checks an order. It returns the topic of each part too.
func (s *Service) newGroup(ctx context.Context, o Order) (g *group, topics []control.Topic, _ error) {
	if err := s.o.Broker.Refresh(ctx); err != nil { // a prefix must cover the topics that were just created
		return nil, nil, err
	}
	all := map[string]control.Topic{}
	for _, t := range s.o.Broker.Catalog().Topics() {
		all[t.Name] = t
	}
	chosen, err := choose(o.Targets, slices.Collect(maps.Keys(all)))
	if err = cmp.Or(err, s.o.Broker.Format().Check(format.EraseGroups)); err != nil {
		return nil, nil, err
	}
	now := s.o.Broker.Now().UTC()
	g = &group{
		ID: newID(now), Parts: len(chosen),
		RequestedBy: o.RequestedBy, RequestedAt: now, AcceptUndecodable: o.AcceptUndecodable,
	}
	for i, name := range slices.Sorted(maps.Keys(chosen)) {
		t := all[name]
		by, err := s.pin(t, chosen[name], o.Keys)
		if err != nil {
			return nil, nil, err
		}
		r := newRequest(t, o.Keys, now)
		if r.Status.Warnings, err = s.checkSchemas(ctx, name, *by, chosen[name].named); err != nil {
			return nil, nil, err
		}
		r.Selector.ID, r.Selector.Group, r.Selector.By = fmt.Sprintf("%s.%d", g.ID, i), g.ID, by
		r.Status.ID, r.Status.TopicID, r.Status.By = g.ID, t.ID.String(), by
		g.parts, topics = append(g.parts, r), append(topics, t)
	}
	return g, topics, nil
}

// surveyGroup reads the topics, and returns client.EraseReceipt.Matches. The keys must be stored.
func (s *Service) surveyGroup(
	ctx context.Context, g *group, topics []control.Topic, keys Keys, dryRun bool,
) (matches []byte, _ error) {
	matched := newBitmap(keys.Set.Len())
	for i, r := range g.parts {
		tallies, err := s.surveyTopic(ctx, topics[i], r.Selector, matched, dryRun)
		if err != nil {
			return nil, fmt.Errorf("counting the records of %s failed: %w", r.Status.Topic, err)
		}
		r.Status.Compared = new(int64)
		for index, t := range tallies {
			*r.Status.Compared += t.Compared
			if dryRun {
				r.addRemoved(index, t)
				r.setUndecodable(index, t)
			}
		}
	}
	if keys.PrefixLength > 0 {
		return nil, nil
	}
	found := newFindings(keys, matched)
	g.UnmatchedKeys = found.unmatched
	return found.matches, nil
}

// CountGroup returns what StartGroup would erase now, and changes no record.
func (s *Service) CountGroup(ctx context.Context, o Order) (_ client.EraseReceipt, err error) {
	g, topics, err := s.newGroup(ctx, o)
	if err != nil {
		return client.EraseReceipt{}, err
	}
	defer func() { err = cmp.Or(err, s.o.Sets.Delete(context.WithoutCancel(ctx), setPrefix+g.ID)) }()
	if err := s.o.Sets.Put(ctx, setPrefix+g.ID, o.Keys.Set); err != nil {
		return client.EraseReceipt{}, err
	}
	matches, err := s.surveyGroup(ctx, g, topics, o.Keys, true)
	for _, r := range g.parts {
		r.Status.ID, r.Status.State = "", client.EraseDryRun
	}
	out := g.receipt()
	out.ID, out.Matches = "", matches
	return out, err
}

// StartGroup records a request for the records that the topics have now. The request is in the bucket
// when it returns.
func (s *Service) StartGroup(ctx context.Context, o Order) (client.EraseReceipt, error) {
	g, topics, err := s.newGroup(ctx, o)
	for i := 0; err == nil && i < len(topics); i++ {
		err = s.bind(ctx, topics[i], g.parts[i])
	}
	if err == nil {
		err = s.o.Broker.Format().Require(ctx, format.EraseGroups)
	}
	if err != nil {
		return client.EraseReceipt{}, err
	}
	matches, err := s.prepareGroup(ctx, g, topics, o.Keys)
	if err != nil {
		_ = s.o.Sets.Delete(context.WithoutCancel(ctx), setPrefix+g.ID) // Run deletes it otherwise, and the parts
		return client.EraseReceipt{}, fmt.Errorf("nothing was erased: %w", err)
	}
	defer s.wakeController(context.WithoutCancel(ctx))
	err = s.o.Documents.Update(ctx, groupKind, g.ID, func([]byte) ([]byte, error) { return json.Marshal(g) })
	if err != nil { // the write may still take effect, so the keys stay
		return client.EraseReceipt{}, fmt.Errorf("request %s may have started: %w", g.ID, err)
	}
	if err := s.publish(ctx, g.ID); err != nil {
		return client.EraseReceipt{}, err
	}
	out := g.receipt()
	out.Matches = matches
	return out, nil
}

// prepareGroup stores the keys and the parts.
func (s *Service) prepareGroup(
	ctx context.Context, g *group, topics []control.Topic, keys Keys,
) (matches []byte, err error) {
	if err = s.o.Sets.Put(ctx, setPrefix+g.ID, keys.Set); err == nil && keys.Order != nil {
		matches, err = s.surveyGroup(ctx, g, topics, keys, false)
	}
	for i := 0; err == nil && i < len(g.parts); i++ {
		r := g.parts[i]
		for index, b := range r.Bounds {
			r.Status.Partitions[index].EndOffset = new(int64(b.End))
		}
		err = s.save(ctx, r)
	}
	return matches, err
}

// stored is the content of the control database, each list oldest first.
type stored struct {
	requests []*request // with the parts of groups
	groups   []*group
	unowned  []*request // the parts whose group is not stored yet, or no longer
}

func (s *Service) read(ctx context.Context) (out stored, _ error) {
	// The groups are read first, so that the parts of each are there.
	documents, err := s.o.Documents.Store.Documents(ctx, groupKind)
	if err != nil {
		return out, err
	}
	byID := map[string]*group{}
	for _, d := range documents {
		g := new(group)
		if err := json.Unmarshal(d.Body, g); err != nil {
			return stored{}, tiers.E(tiers.StorageFailed, "read erase request", d.Key, "%w", err)
		}
		byID[g.ID], out.groups = g, append(out.groups, g)
	}
	all, err := s.requests(ctx)
	if err != nil {
		return stored{}, err
	}
	for _, r := range all {
		g := byID[r.Selector.Group]
		if g == nil && r.Selector.Group != "" {
			out.unowned = append(out.unowned, r)
			continue
		}
		out.requests = append(out.requests, r)
		if g != nil {
			g.parts = append(g.parts, r)
		}
	}
	out.groups = slices.DeleteFunc(out.groups, func(g *group) bool { return len(g.parts) < g.Parts }) // being deleted
	for _, g := range out.groups {
		slices.SortFunc(g.parts, func(a, b *request) int { return cmp.Compare(a.Status.Topic, b.Status.Topic) })
	}
	slices.SortStableFunc(out.groups, func(a, b *group) int { return a.RequestedAt.Compare(b.RequestedAt) })
	return out, nil
}

// Receipts returns the receipts of all groups, oldest first.
func (s *Service) Receipts(ctx context.Context) ([]client.EraseReceipt, error) {
	all, err := s.read(ctx)
	out := []client.EraseReceipt{}
	for _, g := range all.groups {
		out = append(out, g.receipt())
	}
	return out, err
}

// cleaned reports whether no part has anything left to remove.
func (g *group) cleaned() bool {
	return !slices.ContainsFunc(g.parts, func(r *request) bool { return !r.cleaned() })
}

// runGroup ends a group that is cleaned.
func (s *Service) runGroup(ctx context.Context, g *group) {
	for retry := pause.Doubling(firstDelay, lastDelay); ; {
		err := s.finishGroup(ctx, g)
		if err == nil || !retry.Wait(ctx) {
			return
		}
		_ = s.editGroup(ctx, g.ID, func(g *group) { // the next failure tries again
			g.Failure, g.FailingFrom = err.Error(), cmp.Or(g.FailingFrom, time.Now().UTC())
		})
	}
}

// finishGroup is job.finish for all parts, with one snapshot.
func (s *Service) finishGroup(ctx context.Context, g *group) error {
	if err := s.o.Broker.Snapshot(ctx); err != nil {
		return err
	}
	sets, err := s.o.Sets.List(ctx, setPrefix+g.ID)
	for _, set := range sets {
		err = errors.Join(err, s.o.Sets.Delete(ctx, set.ID))
	}
	now := s.o.Broker.Now().UTC()
	for i := 0; err == nil && i < len(g.parts); i++ {
		err = s.edit(ctx, g.parts[i].Selector.ID, func(r *request) { r.conclude(now, g.AcceptUndecodable) })
	}
	if err != nil {
		return err
	}
	var ended bool
	err = s.editGroup(ctx, g.ID, func(g *group) {
		g.EndedAt, g.Failure, g.FailingFrom, ended = now, "", time.Time{}, true
	})
	if err == nil && ended {
		s.o.Log.Info("erase request ended", "request", g.ID, "topics", g.Parts)
	}
	return err
}

// editGroup changes a stored group, unless it has ended.
func (s *Service) editGroup(ctx context.Context, id string, change func(*group)) error {
	return s.o.Documents.Update(ctx, groupKind, id, func(body []byte) ([]byte, error) {
		var g group
		if json.Unmarshal(body, &g) != nil || g.ended() {
			return body, nil //nolint:nilerr // it was deleted after it had ended
		}
		change(&g)
		return json.Marshal(&g)
	})
}
