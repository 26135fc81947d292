package undo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
)

// refreshTimeout limits the wait for a current catalog.
const refreshTimeout = 5 * time.Second

// content is the trash of one topic.
type content struct {
	*trash.View
	ranges []trash.Range // that are restorable, in the order of their keys, and then View.Pending
}

// entry is a purge, or everything that another cause has removed from a topic.
type entry struct {
	client.TrashEntry
	of *content
}

// read returns the trash of the topics that have had a name, or of all if it is empty.
func (s *Service) read(ctx context.Context, name string) ([]*content, error) {
	views, err := s.views(ctx, name)
	if err != nil {
		return nil, err
	}
	all := make([]*content, len(views))
	return all, each(ctx, len(all), uploadsAtOnce, func(ctx context.Context, i int) error {
		v := views[i]
		ranges, err := s.o.Bin.Ranges(ctx, v.ID)
		if v.Pending != nil {
			ranges = append(ranges, *v.Pending)
		}
		all[i] = &content{v, slices.DeleteFunc(ranges, func(r trash.Range) bool { return !v.Restorable(r) })}
		return err
	})
}

func (s *Service) views(ctx context.Context, name string) ([]*trash.View, error) {
	// A refresh publishes the pending changes. A full bucket rejects those, and its trash must still be emptied.
	refreshing, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	err := s.o.Broker.Refresh(refreshing)
	if err != nil && tiers.KindOf(err) != tiers.RemoteUnavailable && refreshing.Err() == nil {
		return nil, err
	}
	views, err := s.o.Bin.Views(ctx)
	return slices.DeleteFunc(views, func(v *trash.View) bool { return name != "" && v.Name != name }), err
}

// entriesOf returns the entries, oldest first.
func entriesOf(all []*content) (entries []*entry) {
	for _, c := range all {
		byID, last := map[string]*entry{}, map[string]trash.Range{}
		for _, r := range c.ranges {
			id, at, until := entryID(r), time.UnixMilli(r.At).UTC(), c.Deadline(r).UTC()
			if r.Cause == trash.Deleted && c.DeletedAt != 0 {
				at = time.UnixMilli(c.DeletedAt).UTC()
			}
			if byID[id] == nil {
				byID[id] = &entry{client.TrashEntry{
					ID: id, Topic: c.Name, TopicID: c.ID.String(), Cause: string(r.Cause),
					RemovedAt: at, Until: until, Held: c.Held || c.Suspended,
				}, c}
				entries = append(entries, byID[id])
			}
			e, previous := byID[id], last[id]
			if previous.Partition != r.Partition {
				e.Partitions++
			} else if previous.Gen == r.Gen && r.From < previous.To { // a removal was repeated
				r.From, r.To, r.Bytes = previous.To, max(r.To, previous.To), max(r.Bytes-previous.Bytes, 0)
			}
			e.Offsets, e.Bytes, e.Partial = e.Offsets+int64(r.To-r.From), e.Bytes+r.Bytes, e.Partial || r.Partial
			e.Overdue = e.Overdue || !c.Held && !c.Now.Before(until)
			e.Erased = e.Erased || r.At <= c.Erased
			if at.After(e.RemovedAt) {
				e.RemovedAt = at
			}
			if until.Before(e.Until) {
				e.Until = until
			}
			if until.After(e.LastUntil) {
				e.LastUntil = until
			}
			if r.Cause == trash.Deleted && c.Pending != nil {
				e.Uploading, e.Obstacle, e.Partitions = true, c.Obstacle, int(c.Partitions)
			}
			last[id] = r
		}
	}
	slices.SortStableFunc(entries, func(a, b *entry) int { return a.RemovedAt.Compare(b.RemovedAt) })
	return entries
}

func entryID(r trash.Range) string {
	id := fmt.Sprintf("%s-%.8s", r.Cause, r.Partition.Topic.Hex())
	if r.Cause == trash.Purged {
		id += "-" + strconv.FormatInt(r.At, 36)
	}
	return id
}

func hasEntry(id tiers.TopicID, entry string) bool {
	return strings.Contains(entry, fmt.Sprintf("-%.8s", id.Hex()))
}

func describe(all []*content) client.Trash {
	out := client.Trash{Entries: []client.TrashEntry{}, Shortened: []client.ShortenedTopic{}}
	for _, e := range entriesOf(all) {
		out.Entries = append(out.Entries, e.TrashEntry)
	}
	for _, c := range all {
		if until := time.UnixMilli(c.ShortenedUntil).UTC(); c.Live != nil && c.Now.Before(until) {
			out.Shortened = append(out.Shortened, client.ShortenedTopic{Topic: c.Name, Until: until})
		}
		for _, r := range c.Restores {
			if r.Ended == 0 {
				out.Restoring = append(out.Restoring, r.Name)
			}
		}
	}
	return out
}

// rangesBelowStart returns the ranges that continue the log of a live topic. It joins the adjacent ones of an
// entry, because a policy adds one in each pass.
func (c *content) rangesBelowStart() (out []client.TrashRange) {
	for _, r := range c.ranges {
		if !r.Cause.MovesStart() || !c.Current(r) {
			continue
		}
		next := client.TrashRange{
			Entry: entryID(r), Partition: r.Partition.Index, Start: int64(r.From), End: int64(c.RemovedEnd(r)),
			Until: c.Deadline(r).UTC(), Partial: r.Partial,
		}
		i := len(out) - 1
		if i < 0 || out[i].Entry != next.Entry || out[i].Partition != next.Partition || out[i].End < next.Start {
			out = append(out, next)
			continue
		}
		out[i].End, out[i].Partial = max(out[i].End, next.End), out[i].Partial || next.Partial
		if next.Until.Before(out[i].Until) {
			out[i].Until = next.Until
		}
	}
	return out
}

// List describes the trash of the topics that have had a name, or of all if it is empty. A nil Service has none.
func (s *Service) List(ctx context.Context, name string) (client.Trash, error) {
	if s == nil {
		out := describe(nil)
		out.UndoMs = new(int64(0))
		return out, nil
	}
	all, err := s.read(ctx, name)
	if err != nil {
		return client.Trash{}, err
	}
	out := describe(all)
	out.DiskLow = s.deps.DiskLow()
	if t, ok := s.o.Broker.Catalog().Topic(name); ok {
		out.UndoMs = new(s.o.Bin.Keep(t).Milliseconds())
		for _, c := range all {
			out.Ranges = append(out.Ranges, c.rangesBelowStart()...)
		}
		// Another failure must not hide the trash, and a restore reports it.
		if err := s.checkErasures(ctx, trash.Topic{ID: t.ID, Name: t.Name}); tiers.KindOf(err) == tiers.Conflict {
			out.RestoreRefusal = err.Error()
		}
	}
	return out, nil
}

// Bytes estimates the size of the trash that has no segment rows. The console polls it, and a listing is billed,
// so it lists again only after a change or collectEvery. During an outage it returns the last result.
func (s *Service) Bytes(ctx context.Context) int64 {
	if s == nil {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, 5*callTimeout)
	defer cancel()
	last, now := cmp.Or(s.size.Load(), &measuredSize{}), measuredSize{at: time.Now()}
	var err error
	now.version, err = s.deps.Documents.Store.DocumentVersion(ctx)
	if err != nil || now.version == last.version && now.at.Sub(last.at) < collectEvery {
		return last.bytes
	}
	all, err := s.read(ctx, "")
	if err != nil {
		return last.bytes
	}
	for _, e := range entriesOf(all) {
		if e.Cause != string(trash.Policy) || e.of.Live == nil {
			now.bytes += e.Bytes
		}
	}
	s.size.Store(&now)
	return now.bytes
}

type measuredSize struct {
	at             time.Time
	version, bytes int64
}

// Empty deletes what List describes, and returns that. It deletes nothing if some of it is held.
func (s *Service) Empty(ctx context.Context, name string) (client.Trash, error) {
	const op = "empty the trash of"
	all, err := s.read(ctx, name)
	if err != nil {
		return client.Trash{}, err
	}
	for _, c := range all {
		if c.Held && len(c.ranges) > 0 {
			return client.Trash{}, tiers.E(tiers.PolicyViolation, op, c.Name,
				"nothing was deleted, because the topic is on legal hold (strandline.legal.hold)")
		}
	}
	for _, c := range all {
		err = errors.Join(err, s.discard(ctx, c))
	}
	return describe(all), err
}

// discard spares the removals that are newer than those of c, such as one that the bucket has not recorded yet.
func (s *Service) discard(ctx context.Context, c *content) error {
	if c.Held {
		return nil
	}
	if err := s.o.Bin.Discard(ctx, c.ranges); err != nil {
		return err
	}
	return errors.Join(s.dropPending(ctx, c.View), s.endGrace(ctx, c.View), s.o.Bin.Collect(ctx, c.View))
}

// endGrace releases what a policy has expired. Those segments keep their rows, as below format level 4.
func (s *Service) endGrace(ctx context.Context, v *trash.View) error {
	if v.Live == nil || v.Grace == 0 {
		return nil
	}
	var ids []tiers.PartitionID
	for i := range v.Partitions {
		ids = append(ids, tiers.PartitionID{Topic: v.ID, Index: i})
	}
	_, errs := broker.OnLeaders(ctx, s.o.Broker, broker.ThroughElection, s.calls.expire, ids,
		func(id tiers.PartitionID) tiers.TopicPartition {
			return tiers.TopicPartition{Topic: v.Name, Partition: id.Index}
		})
	return cmp.Or(errs...)
}

func (s *Service) endGraceLocal(ctx context.Context, id tiers.PartitionID) (struct{}, error) {
	o, err := s.o.Broker.OwnerByID(id.Topic, id.Index)
	if err != nil {
		return struct{}{}, err
	}
	return struct{}{}, o.EndGrace(ctx)
}

// Forget deletes the manifests of a topic that was deleted to free space. After a failure, Run does.
func (s *Service) Forget(ctx context.Context, id tiers.TopicID) {
	if s == nil {
		return
	}
	t, err := s.o.Bin.Topic(ctx, id)
	if err == nil && !t.ID.IsZero() {
		err = s.o.Bin.Collect(ctx, s.o.Bin.View(t))
	}
	if err != nil {
		s.o.Log.Warn("failed to empty the trash of a deleted topic", "topic_id", id, "err", err)
	}
}

// Restores describes the restores that are running or have ended within the last hour, oldest first.
func (s *Service) Restores(ctx context.Context) ([]client.TopicRestore, error) {
	out := []client.TopicRestore{}
	if s == nil {
		return out, nil
	}
	topics, err := s.o.Bin.Topics(ctx)
	for _, t := range topics {
		for _, r := range t.Restores {
			out = append(out, statusOf(&t, r))
		}
	}
	slices.SortFunc(out, func(a, b client.TopicRestore) int { return cmp.Compare(a.ID, b.ID) })
	return out, err
}

func statusOf(t *trash.Topic, r trash.Restore) client.TopicRestore {
	out := client.TopicRestore{
		ID: fmt.Sprintf("%d-%.8s", r.At, t.ID.Hex()), Topic: t.Name, As: r.Name, State: client.RestoreRunning,
		Error: r.Error, Notes: append([]string{}, r.Notes...),
	}
	if r.Ended != 0 && r.Error != "" {
		out.State = client.RestoreFailed
	} else if r.Ended != 0 {
		out.State = client.RestoreComplete
	}
	return out
}
