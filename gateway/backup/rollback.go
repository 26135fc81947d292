package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers/plan"
	"github.com/strandline-io/strandline/tiers/remote"
)

// checkNewer applies BACKUP-3 to a settled attempt.
//
// The counters of a source that was rolled back catch up with the backup's. Its claim shows the rollback from
// then on, but only if a node has started since, and not forever. The mark therefore remembers the refusal.
func (c *Copier) checkNewer(ctx context.Context, a *attempt) error {
	if c.head.state.List == "" {
		return nil
	}
	if !a.complete {
		return fmt.Errorf("the metadata of %s is incomplete (%s), so the backup keeps its last complete round",
			c.source, strings.Join(a.faults[:min(len(a.faults), 3)], "; "))
	}
	why, err := c.rollback(ctx, a)
	if err != nil {
		return err
	}
	if why == "" {
		return c.checkRemembered(a)
	}
	// A backup that lags behind this one is no evidence against the bucket that both have copied.
	if place := location(c.source); a.source.Backup == nil && !slices.Contains(c.head.state.RolledBack, place) {
		err = c.lease.update(ctx, func(h *head) { h.state.RolledBack = append(h.state.RolledBack, place) })
	}
	advice := "copy to a new prefix"
	if a.source.Backup == nil {
		advice += ", or stop the nodes and run `strandline recover --backup BACKUP`, which shows how to return to it"
	}
	return errors.Join(refuse(c.source, "%s, so the backup keeps its last complete round: %s", why, advice), err)
}

// checkRemembered keeps the last round if the source lacks some of its records, and the claim cannot exclude a
// rollback. That is so while the mark of a start is incomplete, and once it is lost.
func (c *Copier) checkRemembered(a *attempt) error {
	if len(a.lost) > 0 && a.source.head.marks().IsStarting(c.head.marks()) {
		return fmt.Errorf("%s lacks %s, and its nodes have not finished their start, so the backup keeps its last "+
			"complete round: repeat the round once they run", c.source, a.lost[0])
	}
	if c.judgeSource(a) == compare.Same || a.hasNewestRecordsOf(c.committed) {
		return nil
	}
	return refuse(c.source, "it lacks records of the backup's last complete round, and its claim no longer shows "+
		"whether it was rolled back or is of another history, so the backup keeps that round: copy to a new prefix")
}

// hasNewestRecordsOf reports whether the source itself has all of a round's newestRecords.
func (a *attempt) hasNewestRecordsOf(round list) bool {
	lost := slices.Sorted(slices.Values(a.lost))
	return !slices.ContainsFunc(round.newestRecords(), func(key string) bool {
		_, onlyInBackup := slices.BinarySearch(lost, key)
		e := a.objects.find(key)
		return e == nil || e.Spare || onlyInBackup
	})
}

// newestRecords returns the keys of a round's WAL objects, of the tail of each partition, and of any segment that
// cannot be judged. They are random, so a bucket that has them all has every record of the round in its own history.
func (l list) newestRecords() (keys []string) {
	for _, e := range l.under(walDataPrefix) {
		keys = append(keys, e.Key)
	}
	for rest := l.under(remote.TopicsPrefix); len(rest) > 0; {
		history := rest.under(path.Dir(rest[0].Key) + "/")
		var found []plan.Found
		for _, e := range history {
			stem := strings.TrimSuffix(e.Key, path.Ext(e.Key))
			if f := history.find(stem + ".meta").facts(); f == nil || history.find(stem+".log") == nil {
				keys = append(keys, e.Key)
			} else if e.Key == stem+".meta" {
				found = append(found, plan.Found{Segment: f.Segment, Lineage: f.Lineage})
			}
		}
		if tail, ok := plan.TailOf(found); ok {
			keys = append(keys, remote.SegmentKey(tail), remote.MetaKey(tail))
		}
		rest = rest[len(history):]
	}
	return keys
}

// NewestRecords returns the keys of the objects that show a bucket to have all records of the backup s in its history.
func (s *Source) NewestRecords() []string { return s.inventory.present.newestRecords() }

// Uploads returns those that the backup s has recorded. They are zero if release 0.6.0 has made its last round.
func (s *Source) Uploads() compare.Uploads { return s.head.state.Uploads }

func (h head) marks() compare.Marks { return h.claim().History().Marks }

// judgeSource compares the backup's last round with the starts that the source has had since.
func (c *Copier) judgeSource(a *attempt) compare.Order {
	source := state{Position: a.position, Uploads: a.uploads}
	return a.source.head.marks().Since(source.reached(), c.head.marks(), c.head.state.reached())
}

// JudgeStarts is compare.Marks.Since for a bucket and the backup s. It returns Same if s is no backup.
func (s *Source) JudgeStarts(bucket compare.Marks, now compare.Progress) compare.Order {
	if s.Backup == nil {
		return compare.Same
	}
	return bucket.Since(now, s.head.marks(), s.head.state.reached())
}

// IsContinuedBy reports whether the marks of running nodes show that they have had all writes of s, which can also be a
// plain copy of their bucket.
func (s *State) IsContinuedBy(marks string) bool {
	read := state{Position: s.Position(), Uploads: s.Uploads()}
	beyondAnyStart := compare.Progress{Commits: math.MaxInt64}
	return compare.ParseMarks(marks).Since(beyondAnyStart, s.Source.head.marks(), read.reached()) == compare.Same
}

// rollback returns the evidence that the source does not continue the backup's last round, or "".
func (c *Copier) rollback(ctx context.Context, a *attempt) (string, error) {
	st := c.head.state
	source, backup := evidenceOf(a.position), evidenceOf(st.Position)
	const continued = "it was rolled back to a state from before the backup's, and nodes have continued from there"
	if c.judgeSource(a) == compare.Diverged {
		return continued, nil
	}
	if r := compare.Stores(source, backup); r.Behind() {
		return "it is older than the backup (" + r.Why() + ")", nil
	}
	if a.objects.hasMetadataOf(c.committed) { // as it has once a rollback is undone
		return "", nil
	}
	// The backup's last source may have another URL by now.
	if slices.Contains(st.RolledBack, a.source.origin()) || slices.Contains(st.RolledBack, st.Source) {
		return "an earlier round found that it was rolled back, and it may lack records that the backup has", nil
	}
	var err error
	if source.Claim, err = a.source.head.claim().Evidence(ctx, view{objects: a.objects}); err != nil {
		return "", err
	}
	if backup.Claim, err = c.head.claim().Evidence(ctx, view{objects: c.committed}); err != nil {
		return "", err
	}
	if compare.Stores(source, backup).Behind() {
		return continued, nil
	}
	return "", nil
}

func evidenceOf(p rebuild.Position) compare.Store {
	return compare.Store{
		Revisions: compare.Reached(int64(p.Revision)), Snapshots: compare.Reached(p.Snapshots),
		Commits: compare.Reached(p.Commits),
	}
}

// metadata returns the objects of the journal and the commit log.
func (l list) metadata() list { return slices.Concat(l.under(journalPrefix), l.under(commitLogPrefix)) }

func (l list) hasMetadataOf(other list) bool {
	return !slices.ContainsFunc(other.metadata(), func(want *entry) bool { return !want.sameContent(l.find(want.Key)) })
}
