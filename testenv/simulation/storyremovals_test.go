package simulation

// The operations of stories that remove records and bring them back.

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
)

// overcomeHold requires that a legal hold refuses a removal without any effect, and then lifts the hold.
func (s *story) overcomeHold(remove func(*admin.Client) error) {
	if !s.held {
		return
	}
	if s.order(remove) == nil {
		s.obey(breachf("hold ignored", "the removal succeeded"))
	}
	s.checkTopics()
	s.setHold(false)
}

// confirm reports whether a removal was made. It may be refused only without consent, and as its preview has warned.
func (s *story) confirm(obstacle string, acceptLoss bool, remove func(*admin.Client) error) bool {
	refusal := s.order(remove)
	if refusal != nil && (obstacle == "" || acceptLoss || s.open == nil) {
		s.obey(breachf("wrong preview", "it named the obstacle %q, and then: %v", obstacle, refusal))
	}
	return refusal == nil
}

// promiseUndo notes the latest removal from the live history. All trims of a topic share an entry, which then
// stands for the latest.
func (s *story) promiseUndo(cause string) {
	trash := granted(s, func(a *admin.Client) (admin.Trash, error) { return a.Trash(s.ctx, storyTopic) })
	for _, e := range slices.Backward(trash.Entries) {
		if e.Cause == cause {
			s.promises = slices.DeleteFunc(s.promises, func(p promise) bool { return p.entry == e.ID })
			s.promises = append(s.promises, promise{e.ID, cause, s.live})
			return
		}
	}
	s.obey(breachf("undo refused", "the trash has no entry for the %s: %+v", cause, trash))
}

// trimAllBut keeps the last n records, so the log can start within a batch.
func (s *story) trimAllBut(n int64, acceptLoss bool) {
	to := s.live.facts[len(s.live.facts)-1].offset + 1 - n
	trim := func(a *admin.Client) error {
		_, err := a.Trim(s.ctx, storyTopic, 0, admin.Trim{To: new(admin.Position(to)), Confirm: true, AcceptLoss: acceptLoss})
		return err
	}
	s.overcomeHold(trim)
	preview := granted(s, func(a *admin.Client) (admin.Trimmed, error) {
		return a.Trim(s.ctx, storyTopic, 0, admin.Trim{To: new(admin.Position(to)), DryRun: true})
	})
	if preview.Offset != to || preview.Offsets != to-s.live.start || preview.TrashGap != (admin.TrashGap{}) {
		s.obey(breachf("wrong preview", "%+v for a trim from %d to %d", preview, s.live.start, to))
	}
	if !s.confirm(preview.UndoObstacle, acceptLoss, trim) {
		return
	}
	if acceptLoss && preview.UndoObstacle != "" {
		s.live.forfeit(to)
	}
	s.live.trim(to)
	s.promiseUndo("trim")
}

func (s *story) purge(acceptLoss bool) {
	var preview admin.Purged
	dryRun := func(a *admin.Client) (err error) {
		preview, err = a.Purge(s.ctx, storyTopic, admin.Purge{DryRun: true})
		if err == nil && preview.Partitions[0].Unknown != "" {
			err = fmt.Errorf("the partition is unavailable: %+v", preview)
		}
		return err
	}
	s.overcomeHold(dryRun)
	s.awaitSwitch()
	s.must(s.order(dryRun))
	p := preview.Partitions[0]
	if p.LogStart != s.live.start || p.HighWatermark < s.live.stable() {
		s.obey(breachf("wrong preview", "%+v for a purge from %d to %d", p, s.live.start, s.live.stable()))
	}
	purge := func(a *admin.Client) error {
		if err := dryRun(a); err != nil || preview.Partitions[0].History != p.History { // a failed attempt took effect
			return err
		}
		confirmed := admin.Purge{Confirm: true, AcceptLoss: acceptLoss, Partitions: []admin.History{p.History}}
		_, err := a.Purge(s.ctx, storyTopic, confirmed)
		return err
	}
	if !s.confirm(p.UndoObstacle, acceptLoss, purge) {
		return
	}
	if acceptLoss && p.UndoObstacle != "" {
		if i := slices.IndexFunc(s.live.facts, (*fact).pending); i >= 0 && !s.live.hasForfeits() {
			s.live.gap = fmt.Sprintf("partition 0 lacks offsets %d to %d,", s.live.facts[i].offset, p.HighWatermark-1)
		}
		s.live.forfeit(math.MaxInt64)
		if s.open != nil && s.open.input == s.live {
			s.open.input = nil
		}
	}
	s.promiseUndo("purge")
	purged := s.live
	s.live = newHistory(purged.compacted)
	s.live.dropping = purged.dropping
}

// shortenRetention is a mistake that the operator corrects after a few seconds. Any stable records may expire.
func (s *story) shortenRetention() {
	s.configure(settings{"retention.ms": "1000"})
	s.sleep(7 * time.Second)
	s.configure(settings{"retention.ms": "-1"})
	s.retain(storyTopic) // it follows any pass that still has the short limit
	if start := s.sight(storyTopic, 0).start; start > s.live.start && !s.held {
		s.live.trim(start)
		s.promiseUndo("retention")
	}
}

func (s *story) retain(name string) {
	s.must(s.order(func(a *admin.Client) error { return a.Retain(s.ctx, name, 0, true) }))
}

func (s *story) deleteTopic() {
	remove := func(a *admin.Client) error { return a.DeleteTopic(s.ctx, storyTopic) }
	s.overcomeHold(remove)
	s.deleted = s.topicID(storyTopic)
	s.must(s.order(remove))
	s.promiseUndo("delete")
	s.live = nil
}

// awaitObstacles requires that the trash names the open transaction for which a deletion waits.
func (s *story) awaitObstacles() {
	for _, p := range s.promises {
		if p.cause != "delete" || p.of.hasForfeits() || !slices.ContainsFunc(p.of.facts, (*fact).pending) {
			continue
		}
		waits := func(e admin.TrashEntry) bool {
			return e.ID == p.entry && e.Uploading && strings.Contains(e.Obstacle, "a transaction is open")
		}
		s.retry("the obstacle of "+p.entry, func() error {
			trash, err := s.api().Trash(s.ctx, storyTopic)
			if err == nil && !slices.ContainsFunc(trash.Entries, waits) {
				err = fmt.Errorf("%+v", trash)
			}
			return err
		})
	}
}

// emptyTrash first lets the erase requests end, which would be abandoned along with a deleted topic.
func (s *story) emptyTrash() {
	empty := func(a *admin.Client) error {
		_, err := a.EmptyTrash(s.ctx, admin.EmptyTrash{Topic: storyTopic})
		return err
	}
	s.overcomeHold(empty)
	if s.live == nil {
		s.awaitErasures()
	}
	s.must(s.order(empty))
	s.promises = nil
	if s.live != nil {
		s.live.emptyTrash()
	}
}

// eraseKey erases the key of the oldest record that no request has named. A field of each value repeats its key.
func (s *story) eraseKey(byField bool) {
	s.awaitRestore() // the request would cancel it
	if len(s.promises) == 0 {
		s.provide(theTopic)
	}
	key := "absent"
	if i := slices.IndexFunc(s.facts, func(f *fact) bool { return !f.erasing }); i >= 0 {
		key = s.facts[i].key
	}
	submit := func(a *admin.Client, o admin.EraseOptions) (admin.Erase, error) {
		if !byField {
			return a.StartErase(s.ctx, storyTopic, strings.NewReader(key), o)
		}
		targets := []admin.EraseTarget{{Topic: storyTopic, Field: "owner"}}
		options := admin.EraseTopicsOptions{EraseOptions: o, Targets: targets}
		receipt, err := a.EraseTopics(s.ctx, strings.NewReader(key), options)
		if err != nil {
			return admin.Erase{}, err
		}
		return receipt.Topics[0], nil
	}
	var accepted admin.Erase
	attempts := 0
	erase := func(a *admin.Client) (err error) {
		accepted, err = submit(a, admin.EraseOptions{})
		attempts++
		return err
	}
	s.overcomeHold(erase)
	// Another request is still changing the topic, and a deleted one reaches the trash only after its transaction.
	settled := s.open == nil && len(s.erasures) == 0
	var preview admin.Erase
	if settled {
		dryRun := admin.EraseOptions{DryRun: true}
		preview = granted(s, func(a *admin.Client) (admin.Erase, error) { return submit(a, dryRun) })
	}
	attempts = 0
	s.must(s.order(erase))
	if settled && attempts == 1 { // a failed attempt may have erased the records
		s.previews[accepted.ID] = erasePreview{countsOf(preview), s.live != nil && s.live.shrinks()}
	}
	s.erasures[accepted.ID] = s.erase(key)
}

func countsOf(e admin.Erase) eraseCounts {
	return eraseCounts{e.Records, e.OtherRecords, e.Trash.Records, e.Trash.OtherRecords}
}

// keepsPreviews has the steps that leave the records of an erase request where its preview has found them.
var keepsPreviews = []string{
	"produce", "consume", "begin", "process", "commit", "abort", "wait", "upload", "verify", "sweep", "reset-group",
	"force-abort", "backup", "hold",
}

// noteErasures records the requests that are complete, and describes one that is not.
func (s *story) noteErasures() (unfinished error) {
	if len(s.erasures) == 0 {
		return nil
	}
	listed := granted(s, func(a *admin.Client) ([]admin.Erase, error) { return a.Erasures(s.ctx) })
	for id, covered := range s.erasures {
		switch i := slices.IndexFunc(listed, func(e admin.Erase) bool { return e.ID == id }); {
		case i < 0 || listed[i].Ended() && listed[i].State != admin.EraseComplete:
			s.obey(breachf("failed erasure", "request %s in %+v", id, listed))
		case listed[i].Ended():
			for _, f := range covered {
				f.erased = true
			}
			if preview, ok := s.previews[id]; ok && !listed[i].Interrupted { // docs/reference/erasing.md
				s.obey(preview.judge(countsOf(listed[i])))
			}
			delete(s.erasures, id)
			s.checkBucket()
		default:
			unfinished = fmt.Errorf("%+v", listed[i])
		}
	}
	return unfinished
}

// awaitErasures also removes the obstacles of the requests.
func (s *story) awaitErasures() {
	if s.noteErasures() != nil {
		s.setHold(false)
		s.commitLate()
		s.retry("the erase requests", func() error {
			s.sleep(time.Second)
			return s.noteErasures()
		})
	}
}

// pendingRestore is a restore whose result has not been checked.
type pendingRestore struct {
	id, name string
	want     *history
	judge    func() // what a consumer was told meanwhile
}

func (s *story) undoLatest() { s.undo(s.promises[len(s.promises)-1]) }

// undo starts a restore, under the topic's own name if that is free.
func (s *story) undo(p promise) {
	s.awaitRestore()
	s.awaitErasures()
	s.commitLate()
	in := admin.NewRestore{Topic: storyTopic, Entry: p.entry}
	if s.live != nil {
		in.As = fmt.Sprint("copy-", len(s.copies))
	}
	restore := func(a *admin.Client) (admin.TopicRestore, error) { return a.RestoreTopic(s.ctx, in) }
	if p.cause == "purge" && p.of.gap != "" {
		_, refusal := request(s, restore)
		s.rejected(refusal, p.of.gap)
	}
	in.AcceptLoss = p.of.hasForfeits()
	r, refusal := request(s, restore)
	if refusal != nil {
		s.obey(breachf("undo refused", "%v", refusal))
	}
	want, skipped := p.of.restored(p.rewinds())
	if s.hadModule { // the restored topic can inherit it
		want.allowDrops()
	}
	for _, group := range skipped {
		if err := containing(r.Notes, "group "+group); err != nil {
			s.obey(breachf("unnamed group", "%v", err))
		}
	}
	s.restoring = &pendingRestore{r.ID, r.As, want, s.watchOffset(r.As, want)}
}

func (s *story) awaitRestore() {
	r := s.restoring
	if r == nil {
		return
	}
	s.retry("the restore as "+r.name, func() error {
		s.sleep(500 * ms)
		listed, err := s.api().TopicRestores(s.ctx)
		complete := func(x admin.TopicRestore) bool { return x.ID == r.id && x.State == admin.RestoreComplete }
		if err == nil && !slices.ContainsFunc(listed.Restores, complete) {
			err = fmt.Errorf("%+v", listed)
		}
		return err
	})
	s.restoring = nil
	r.judge()
	s.retain(r.name) // the records must not expire again
	s.checkTopic(r.name, r.want)
	if r.name == storyTopic {
		s.live = r.want
		return
	}
	s.copies = append(s.copies, s.topicID(r.name))
}

// topicID returns a topic's ID as the keys of its objects have it.
func (s *story) topicID(name string) string {
	t := granted(s, func(a *admin.Client) (admin.TopicDetail, error) { return a.Topic(s.ctx, name) })
	return checked(tiers.ParseTopicID(t.ID))(s.world).Hex()
}
