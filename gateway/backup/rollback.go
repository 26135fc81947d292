package backup

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/rebuild"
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
	return errors.Join(refuse(c.source, "%s, so the backup keeps its last complete round: restore from the backup, or "+
		"copy to a new prefix", why), err)
}

// checkRemembered keeps the last round if the source lacks some of its records, and the claim cannot exclude a
// rollback. That is so while the mark of a start is incomplete, and once it is lost.
func (c *Copier) checkRemembered(a *attempt) error {
	claim := a.source.head.claim().History()
	if len(a.lost) > 0 && claim.IsStarting(c.head.claim().History()) {
		return fmt.Errorf("%s lacks %s, and its nodes have not finished their start, so the backup keeps its last "+
			"complete round: repeat the round once they run", c.source, a.lost[0])
	}
	if c.head.judgeStarts(claim) != compare.Unknown || a.hasNewestRecordsOf(c.committed) {
		return nil
	}
	return refuse(c.source, "its claim has lost the start that followed the backup's last complete round, and it no "+
		"longer shows whether it was rolled back since, so the backup keeps that round: copy to a new prefix")
}

// hasNewestRecordsOf reports whether the source still has the WAL objects of a round, and the last segment of each
// partition. Their keys are random, so no other history has them.
func (a *attempt) hasNewestRecordsOf(round list) bool {
	newest, segments := slices.Clone(round.under(walDataPrefix)), round.under(remote.TopicsPrefix)
	for i, e := range segments { // keys sort by partition, and then by base offset
		if i+1 == len(segments) || path.Dir(segments[i+1].Key) != path.Dir(e.Key) {
			newest = append(newest, e)
		}
	}
	lost := slices.Sorted(slices.Values(a.lost))
	return !slices.ContainsFunc(newest, func(want *entry) bool {
		_, onlyInBackup := slices.BinarySearch(lost, want.Key)
		e := a.objects.find(want.Key)
		return e == nil || e.Spare || onlyInBackup
	})
}

// judgeStarts compares the last round of the backup h with the starts that a bucket has had since.
func (h head) judgeStarts(bucket *compare.Claim) compare.Order {
	return bucket.Since(h.claim().History(), h.state.reached())
}

// JudgeStarts returns Diverged if a bucket's nodes have started without some writes of the backup s, and Unknown if the
// bucket's claim cannot show that. Otherwise, and if s is no backup, it returns Same.
func (s *Source) JudgeStarts(bucket *compare.Claim) compare.Order {
	if s.Backup == nil {
		return compare.Same
	}
	return s.head.judgeStarts(bucket)
}

// rollback returns the evidence that the source does not continue the backup's last round, or "".
func (c *Copier) rollback(ctx context.Context, a *attempt) (string, error) {
	st := c.head.state
	source, backup := evidenceOf(a.position), evidenceOf(st.Position)
	if r := compare.Stores(source, backup); r.Behind() {
		return "it is older than the backup (" + r.Why() + ")", nil
	}
	const continued = "it was rolled back to a state from before the backup's, and nodes have continued from there"
	if c.head.judgeStarts(a.source.head.claim().History()) == compare.Diverged {
		return continued, nil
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
