package undo

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
)

const (
	opRestore = "restore topic"
	// maxBegin limits the time from the record of a restore, or from its renewal, to the creation of its topic.
	maxBegin  = 5 * time.Minute
	maxGaps   = 20 // that the notes of a restore name
	maxGroups = 20 // likewise
)

// Restore starts a restore, and returns once the new topic exists.
func (s *Service) Restore(ctx context.Context, in client.NewRestore) (out client.TopicRestore, _ error) {
	r := trash.Restore{Name: cmp.Or(in.As, in.Topic), AcceptLoss: in.AcceptLoss}
	e, others, err := s.choose(ctx, in)
	if err == nil {
		err = cmp.Or(s.checkName(r.Name, e.ID), s.checkErasures(ctx, e.of.Topic))
	}
	if err != nil {
		return out, err
	}
	p, err := s.plan(ctx, e, in.DryRun)
	if err != nil {
		return out, err
	}
	set, notes := p.decide(s.deps.Settings, in.Configs)
	partitions, gaps := p.describe()
	r.Notes = slices.Concat(gaps, notes, others)
	if e.Erased { // its rewrites leave no gaps
		r.Notes = append(r.Notes, "an erase request has covered this trash, and any records that it removed stay erased")
	}
	if p.causes[trash.Purged] {
		r.Notes = append(r.Notes, "records that were written after the purge are left out, because they reuse its offsets")
	}
	if p.partial {
		r.Notes = append(r.Notes, partialTransactions)
	}
	running, err := s.noteMembers(ctx, p, r.Name)
	if err != nil {
		return out, err
	}
	r.Notes = append(r.Notes, running...)
	topic := broker.CreateTopic{
		Name: r.Name, Partitions: e.of.Partitions, Replication: e.of.Replication,
		Configs: postpone(s.deps.Settings, set, &r), CheckOnly: true,
	}
	if s.o.Broker.Cluster() == nil || int(topic.Replication) > len(s.o.Broker.Nodes()) {
		topic.Replication = -1 // the cluster has shrunk
	}
	if err := s.create(ctx, topic, trash.SourceOf(&e.of.Topic, 0)); err != nil {
		return out, fmt.Errorf("nothing was restored (--set overrides a setting): %w", err)
	}
	switch {
	case in.DryRun:
	case len(gaps) > 0 && !in.AcceptLoss:
		return out, tiers.E(tiers.InvalidRequest, opRestore, in.Topic, "nothing was restored, because %s; "+
			"see all gaps with --dry-run, and restore despite them with --accept-loss", gaps[0])
	default:
		if err := s.begin(ctx, p, &r, topic); err != nil {
			return out, err
		}
	}
	out = statusOf(&e.of.Topic, r)
	out.Entry, out.Partitions, out.HasGaps = &e.TrashEntry, partitions, len(gaps) > 0
	if in.DryRun {
		out.ID, out.State = "", client.RestoreDryRun
	}
	return out, nil
}

// noteMembers names the groups whose members may hold a position from before the deletion. Only the trash shows that
// such a position is still valid, so it does not outlast the trash.
func (s *Service) noteMembers(ctx context.Context, p *plan, name string) ([]string, error) {
	if !p.causes[trash.Deleted] || name != p.of.Name {
		return nil, nil
	}
	stored, err := s.deps.Store.MemberGroups(ctx) // it includes those of other nodes
	if err != nil {
		return nil, err
	}
	reads := map[string]bool{}
	for _, c := range slices.Concat(p.positions...) {
		reads[c.Group] = true
	}
	var names []string
	for _, g := range stored {
		if g.Size > 0 && reads[g.ID] {
			names = append(names, g.ID)
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	if len(names) > maxGroups {
		names = append(names[:maxGroups], fmt.Sprint("and ", len(names)-maxGroups, " more"))
	}
	return []string{"stop or restart the consumers of these groups before this trash expires or is emptied, because " +
		"those that ran through the deletion can then lose their position: " + strings.Join(names, ", ")}, nil
}

// choose returns the entry to restore, and a note for each other one that the user may have meant.
func (s *Service) choose(ctx context.Context, in client.NewRestore) (_ *entry, others []string, _ error) {
	if in.Topic == "" {
		return nil, nil, tiers.E(tiers.InvalidRequest, opRestore, "", "name the topic")
	}
	if err := s.o.Broker.Refresh(ctx); err != nil { // the latest removal may be pending
		return nil, nil, err
	}
	if err := s.awaitUploads(ctx, in); err != nil {
		return nil, nil, err
	}
	all, err := s.read(ctx, in.Topic)
	if err != nil {
		return nil, nil, err
	}
	entries := slices.DeleteFunc(entriesOf(all), func(e *entry) bool { return in.Entry != "" && e.ID != in.Entry })
	if len(entries) == 0 {
		what := "nothing"
		if in.Entry != "" {
			what = "no entry " + in.Entry
		}
		return nil, nil, tiers.E(tiers.UnknownTopicOrPartition, opRestore, in.Topic,
			"the trash has %s of this topic; see `strandline trash list`", what)
	}
	chosen := entries[len(entries)-1]
	if chosen.of.Pending != nil {
		return nil, nil, tiers.E(tiers.Conflict, opRestore, in.Topic, "the topic was deleted during the request: try again")
	}
	for _, e := range slices.Backward(entriesOf(all)) {
		if len(others) < 3 && e.ID != chosen.ID && (e.of != chosen.of || e.Cause == string(trash.Purged)) {
			amount := human.Count(e.Offsets, "offset")
			if e.Uploading {
				amount = "records"
			}
			others = append(others, fmt.Sprintf(
				"the trash also has %s from a removal at %s: select that one with --entry %s",
				amount, e.RemovedAt.Format(time.RFC3339), e.ID))
		}
	}
	return chosen, others, nil
}

func (s *Service) checkName(name, entry string) error {
	t, exists := s.o.Broker.Catalog().Topic(name)
	switch {
	case !exists:
		return broker.CheckTopicName(name)
	case broker.ImportOf(t).Running && len(trash.Sources(t.Configs)) > 0:
		return tiers.E(tiers.TopicExists, opRestore, name,
			"an earlier restore has not finished: see `strandline trash list`, or delete the topic to cancel it")
	}
	return tiers.E(tiers.TopicExists, opRestore, name,
		"a restore creates a new topic, and this name is taken: choose another with --as, or stop the topic's clients, "+
			"delete it, and restore with --entry %s", entry)
}

func (s *Service) checkErasures(ctx context.Context, t trash.Topic) error {
	if s.o.Erasing == nil {
		return nil
	}
	return s.o.Erasing(ctx, t)
}

// describe returns what each partition gets, and the first of its gaps.
func (p *plan) describe() (out []client.RestoredPartition, gaps []string) {
	for i, m := range p.logs {
		out = append(out, client.RestoredPartition{
			Partition: int32(i), LogStart: int64(m.From), End: int64(m.To), Bytes: m.Size(), Groups: len(m.Commits),
		})
		for _, g := range m.Gaps() {
			gaps = append(gaps, gapText(m.Partition, g[0], g[1], "were not uploaded, or were erased, deleted for good or lost"))
		}
		switch unfinished := m.Cause.MovesStart() || m.Gen == 0; {
		case m.Leaderless:
			gaps = append(gaps, fmt.Sprintf(
				"partition %d was offline, or its disk was full or lost, so any records from offset %d on are lost", i, m.To))
		case unfinished && p.causes[trash.Deleted]: // a deletion leaves a manifest for every partition
			gaps = append(gaps, fmt.Sprintf(
				"the bucket has lost a manifest of partition %d, so only a backup has its records from offset %d on", i, m.To))
		case unfinished && (m.Gen != 0 || !p.causes[trash.Purged]):
			gaps = append(gaps, fmt.Sprintf("any records of partition %d from offset %d on were deleted for good", i, m.To))
		}
	}
	if len(gaps) > 0 && !slices.ContainsFunc(p.logs, func(m trash.Manifest) bool { return len(m.Pieces) > 0 }) {
		gaps[0] += ", and no other record is left"
	}
	if more := len(gaps) - maxGaps; more > 0 {
		gaps = append(gaps[:maxGaps], "and "+human.Count(more, "more gap"))
	}
	return out, gaps
}

func gapText(id tiers.PartitionID, from, end tiers.Offset, cause string) string {
	return fmt.Sprintf("partition %d lacks offsets %d to %d, which %s", id.Index, from, end-1, cause)
}

// begin stores the restore, its plan and its topic, in that order.
func (s *Service) begin(ctx context.Context, p *plan, r *trash.Restore, topic broker.CreateTopic) error {
	bin, id := s.o.Bin, p.of.ID
	err := bin.Edit(ctx, id, func(t *trash.Topic) {
		r.At = bin.NextAt(t)
		r.Source = trash.SourceOf(t, r.At)
		t.Restores, t.Partitions, t.Revision = append(t.Restores, *r), max(t.Partitions, topic.Partitions), t.Revision+1
	})
	if err != nil {
		return err
	}
	deadline := time.Now().Add(maxBegin)
	planning, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	err = s.checkErasures(planning, p.of.Topic)
	if err == nil {
		err = each(planning, len(p.logs), uploadsAtOnce, func(ctx context.Context, i int) error {
			m := p.logs[i]
			m.Cause, m.At = trash.Restoring, r.At
			return bin.Put(ctx, m)
		})
	}
	if err == nil {
		deadline, err = s.publish(ctx, &lease{id: id, at: r.At, first: deadline, until: deadline})
	}
	ctx, cancel = context.WithDeadline(ctx, deadline)
	defer cancel()
	created := false // possibly
	if err == nil {
		topic.CheckOnly = false
		err = s.create(ctx, topic, r.Source)
		created = tiers.KindOf(err) != tiers.TopicExists
	}
	after, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	if !created {
		_ = s.end(after, id, r.At, err) // Run ends it otherwise
		return err
	}
	_ = s.edit(after, id, r.At, func(r *trash.Restore) { r.Created = true }) // Run waits for the topic otherwise
	s.runner.Announce(after)
	return err
}

func (s *Service) create(ctx context.Context, topic broker.CreateTopic, source string) error {
	_, err := s.o.Broker.CreateImported(ctx, broker.Import{CreateTopic: topic, Source: source, Synced: s.o.Broker.Now()})
	return err
}
