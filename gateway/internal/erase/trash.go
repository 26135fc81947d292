package erase

// The trash that a part covers, and the restores from it (ERASE-C6).

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/selection"
)

// covered is a topic whose trash a part covers.
type covered struct {
	ID         tiers.TopicID  `json:"id"`
	Name       string         `json:"name"`
	Partitions int32          `json:"partitions"`
	By         client.EraseBy `json:"by"` // with that topic's settings
}

func (r *part) listsTrash(id tiers.TopicID) bool {
	return slices.ContainsFunc(r.Trash, func(c covered) bool { return c.ID == id })
}

func (r *part) covers(id tiers.TopicID) bool { return id == r.TopicID || r.listsTrash(id) }

// CheckRestore returns an error while a request that covers a topic's trash has not ended, or was reverted.
func (s *Service) CheckRestore(ctx context.Context, t trash.Topic) error {
	all, err := s.read(ctx)
	for _, p := range all.parts {
		if !p.ended() && p.covers(t.ID) {
			return tiers.E(tiers.Conflict, "restore topic", t.Name, "erase request %s covers its trash: "+
				"wait for it with `strandline topic erase %s --status --wait`", p.Status.ID, p.Status.Topic)
		}
	}
	if err != nil {
		return err
	}
	reverted, err := s.reverted(ctx)
	for _, p := range reverted {
		if p.covers(t.ID) {
			return tiers.E(tiers.Conflict, "restore topic", t.Name, "the backup that replaced the bucket can have the "+
				"records of erase request %s in this trash: repeat the request, and then run "+
				"`strandline topic erase --settle %[1]s`", p.requestID())
		}
	}
	return err
}

// addTrashedNames adds a topic without partitions for each name that only the trash has.
func (s *submission) addTrashedNames(ctx context.Context, all map[string]control.Topic) (err error) {
	if s.o.Trash != nil {
		s.trashed, err = s.o.Trash.Topics(ctx)
	}
	slices.SortFunc(s.trashed, func(a, b trash.Topic) int { return cmp.Compare(b.Last, a.Last) })
	for _, t := range s.trashed {
		if _, taken := all[t.Name]; !taken {
			all[t.Name] = control.Topic{ID: t.ID, Name: t.Name, Configs: t.Configs}
		}
	}
	return err
}

// coverTrash adds the topics that have had the name of t, those from which one of them was restored, and
// the deleted topics that were restored from one of them.
func (s *submission) coverTrash(p *part, t control.Topic, by client.EraseBy) error {
	sources, named := trash.Sources(t.Configs), map[tiers.TopicID]bool{t.ID: true}
	for _, earlier := range s.trashed {
		if earlier.Name == t.Name {
			sources, named[earlier.ID] = append(sources, trash.Sources(earlier.Configs)...), true
		}
	}
	for _, document := range s.trashed {
		_, live := s.o.Broker.Catalog().TopicByID(document.ID)
		isNamed := func(id tiers.TopicID) bool { return named[id] }
		copied := !live && slices.ContainsFunc(trash.Sources(document.Configs), isNamed)
		if !named[document.ID] && !copied && !slices.Contains(sources, document.ID) {
			continue
		}
		v := s.o.Trash.View(document)
		c := covered{v.ID, v.Name, v.Partitions, s.withSettings(by, control.Topic{Configs: v.Configs})}
		if _, err := s.judgesOf(c.Name, c.By, s.order.List.Keys); err != nil {
			return fmt.Errorf("%s the trash of %s: %w", op, c.Name, err)
		}
		if err := v.CheckErasable(); err != nil {
			return err
		}
		p.Trash = append(p.Trash, c)
	}
	return nil
}

// coverOwnTrash adds the part's topic if it has got trash since the request.
func (j *job) coverOwnTrash(ctx context.Context) error {
	r := j.part
	if j.o.Trash == nil || r.listsTrash(r.TopicID) {
		return nil
	}
	t, err := j.o.Trash.Topic(ctx, r.TopicID)
	if err == nil && !t.ID.IsZero() {
		r.coverOwn()
	}
	return err
}

func (r *part) coverOwn() {
	if !r.listsTrash(r.TopicID) {
		r.Trash = append(r.Trash, covered{r.TopicID, r.Status.Topic, int32(len(r.Bounds)), r.Selector.compared()})
	}
}

// trashStage is how far this process has erased the trash of a part.
type trashStage uint8

const (
	trashUnread    trashStage = iota
	trashOfLive               // while the part's topic existed
	trashOfDeleted            // since it was deleted
)

// eraseTrash removes the selected records from the trash. t has no partitions if it was deleted.
func (j *job) eraseTrash(ctx context.Context, t control.Topic, keys Keys, online []tiers.NodeID) error {
	if err := j.coverOwnTrash(ctx); err != nil || len(j.part.Trash) == 0 {
		return err
	}
	defer j.log.doing("searching the trash")()
	if err := j.cancelRestores(ctx); err != nil {
		return err
	}
	if err := j.awaitDeletedFiles(ctx, online); err != nil {
		return err
	}
	stage := trashOfLive
	if len(t.Partitions) == 0 {
		stage = trashOfDeleted
	}
	if err := j.awaitRemovals(ctx); err != nil {
		return err
	}
	// A node of release 0.5.0 does not check its manifest. One that it stores after the first scan can therefore name
	// an original, which the leader is about to delete.
	removals, err := j.o.Trash.Removals(ctx, j.part.TopicID)
	unread := func(r trash.Range) bool { return !j.removals[r] && !j.objectsGone[r.Partition.Index] }
	if err != nil || j.trashStage == stage && !slices.ContainsFunc(removals, unread) {
		return err
	}
	// If two requests rewrote the same original, each rewrite would keep the records of the other.
	if err := j.trashTurn.Take(ctx); err != nil {
		return err
	}
	release := sync.OnceFunc(j.trashTurn.Release)
	defer release()
	found, err := j.scanTrash(ctx, j.part, keys, scanOptions{})
	if err != nil {
		return err
	}
	j.part.addTrash(found, stage == trashOfDeleted)
	if err := j.enter(ctx, client.EraseCleaning); err != nil { // the deletions leave no trace of the counts
		return err
	}
	for _, scan := range found {
		if err := j.o.Trash.Erase(ctx, scan.view, scan.doomed); err != nil {
			return err
		}
	}
	release()
	if err := j.findDeletedInWAL(ctx, found, online); err != nil {
		return err
	}
	j.trashStage = stage
	j.removals = map[trash.Range]bool{}
	for _, r := range removals {
		j.removals[r] = true
	}
	return nil
}

// awaitRemovals fails while a removal that was in flight after the leaders' rewrites may still take effect. Its
// manifest can name an original, which is rewritten only once it is trash (TRASH-12). Later removals name no original,
// so a topic whose records expire all day does not delay the request.
func (j *job) awaitRemovals(ctx context.Context) error {
	// The manifests' times come from other clocks, so the wait has its own limit.
	if !j.inFlightAt.IsZero() && (len(j.inFlight) == 0 || time.Since(j.inFlightAt) >= trash.RemovalLapse) {
		return nil
	}
	now, err := j.o.Trash.InFlight(ctx, j.part.TopicID)
	if err != nil {
		return err
	}
	if j.inFlightAt.IsZero() {
		j.inFlightAt = time.Now()
	} else {
		now = slices.DeleteFunc(now, func(r trash.Range) bool { return !slices.Contains(j.inFlight, r) })
	}
	j.inFlight = now
	if len(j.inFlight) > 0 {
		return waiting("%s/%d: a trim, purge or expiry is in progress; one that has failed delays the request by up to %s",
			j.part.Status.Topic, now[0].Partition.Index, trash.RemovalLapse)
	}
	return nil
}

// cancelRestores fails until no restore from the covered trash is running. A restore deletes its topic by
// itself, because only it knows that it will not open that topic. The part then covers what is left of it.
func (j *job) cancelRestores(ctx context.Context) (running error) {
	r := j.part
	for _, c := range r.Trash {
		document, err := j.o.Trash.Topic(ctx, c.ID)
		if err != nil {
			return err
		}
		for _, restore := range document.Restores {
			if restore.Ended != 0 {
				continue
			}
			running = waiting("the restore of %s as %s is being canceled", c.Name, restore.Name)
			t, _ := j.o.Broker.Catalog().Topic(restore.Name)
			if broker.ImportOf(t).Source != restore.Source {
				continue
			}
			if !r.listsTrash(t.ID) {
				r.Trash, j.trashStage = append(r.Trash, covered{t.ID, t.Name, int32(len(t.Partitions)), c.By}), trashUnread
			}
			if err := j.cancelRestore(ctx, c.ID, restore.At); err != nil {
				return err
			}
		}
	}
	return cmp.Or(running, j.o.Broker.Refresh(ctx))
}

func (j *job) cancelRestore(ctx context.Context, id tiers.TopicID, at int64) error {
	if err := j.enter(ctx, client.EraseCleaning); err != nil {
		return err
	}
	return j.o.Trash.Edit(ctx, id, func(t *trash.Topic) {
		if r := t.Restore(at); r != nil {
			r.CanceledBy = j.part.Status.ID
		}
	})
}

// awaitDeletedFiles fails while a node has segment files of a covered topic that was deleted.
func (j *job) awaitDeletedFiles(ctx context.Context, online []tiers.NodeID) error {
	var targets []target
	for _, c := range j.part.Trash {
		if _, live := j.o.Broker.Catalog().TopicByID(c.ID); live {
			continue
		}
		if err := j.o.Trash.CheckUploaded(ctx, c.ID); err != nil {
			return waiting("%v", err)
		}
		for index := range c.Partitions {
			for _, node := range online {
				targets = append(targets, target{Partition: tiers.PartitionID{Topic: c.ID, Index: index}, Node: node})
			}
		}
	}
	_, errs := j.calls.follower.Scatter(ctx, targets, target.leader)
	return cmp.Or(errs...)
}

// findDeletedInWAL adds the objects in which other topics keep the selected records of deleted ones alive.
func (j *job) findDeletedInWAL(ctx context.Context, found []*trashScan, online []tiers.NodeID) error {
	judges := selection.Judges{}
	for _, scan := range found {
		if v := scan.view; v.Live == nil && topicconfig.Diskless(v.Configs) {
			judges[v.ID] = scan.walJudge
		}
	}
	if len(judges) == 0 || j.o.Broker.WAL() == nil {
		return nil
	}
	byTopic, err := j.readWAL(ctx, judges, online)
	for _, objects := range byTopic {
		j.addWALObjects(objects)
	}
	return err
}

// relatives returns the live topics outside a request that share records with a part through a restore.
func (s *Service) relatives(p *part, request []*part) (names []string) {
	catalog := s.o.Broker.Catalog()
	own, _ := catalog.TopicByID(p.TopicID)
	sources := trash.Sources(own.Configs)
	related := func(id tiers.TopicID) bool { return p.covers(id) || slices.Contains(sources, id) }
	for _, t := range catalog.Topics() {
		named := func(o *part) bool {
			return o.Status.ID == p.Status.ID && o.TopicID == t.ID && len(o.Status.Partitions) > 0
		}
		shares := related(t.ID) || slices.ContainsFunc(trash.Sources(t.Configs), related)
		if shares && !slices.ContainsFunc(request, named) {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	return names
}

func (r *part) nameRelatives(names []string) {
	for _, name := range names {
		r.Status.Remaining = append(r.Status.Remaining, fmt.Sprintf(
			"the records of topic %s, which shares a history with %s through a restore", name, r.Status.Topic))
	}
}

// finishPart names the copies that remain.
func (j *job) finishPart(ctx context.Context) error {
	r := j.part
	names := j.relatives(r, []*part{r})
	if len(names) > 0 {
		all, err := j.parts(ctx)
		if err != nil {
			return err
		}
		names = j.relatives(r, all)
	}
	if slices.Contains(names, r.Status.Topic) {
		return j.abandon(ctx, r, "the topic was restored while the request was being made; submit it again")
	}
	r.nameRelatives(names)
	r.Status.Remaining = append(r.Status.Remaining, j.lockedCopies(ctx)...)
	return j.enter(ctx, client.EraseFinishing)
}
