package cleaner

import (
	"fmt"

	"github.com/strandline-io/strandline/plugins"
)

// share counts values that plain compaction keeps, and those of them that the policy changes.
type share struct{ changed, live int64 }

func (s *share) add(changed bool) {
	s.live++
	if changed {
		s.changed++
	}
}

// changeLimit enforces the percentage limit (EC4).
//
// The records of a quiet topic grow old together, so those that came of age after Log.Since are expected
// to change. A mistaken age limit shows in the records from before that time. They are also counted on their
// own, because enough new records would otherwise dilute them until the mistake takes effect.
type changeLimit struct {
	all, unexpected, earlier share
	replaces                 bool
}

func (l *changeLimit) add(c *candidate, since int64) {
	if c.Tombstone || c.Cause != Latest && c.Cause != Ordinary && c.Cause != Pinned && c.Cause != PolicyDropped &&
		c.Cause != Unread {
		return
	}
	changed := c.Cause == PolicyDropped || c.Cause == Unread || c.After != nil
	l.replaces = l.replaces || c.After != nil
	l.all.add(changed)
	l.unexpected.add(changed && !c.cameOfAge)
	if c.Timestamp <= since {
		l.earlier.add(changed && !c.cameOfAge)
	}
}

func (l *changeLimit) addUnchanged(records int64) {
	l.all.live += records
	l.unexpected.live += records
	l.earlier.live += records
}

func (l *changeLimit) check(log *Log) error {
	check := func(s share) error { return plugins.CheckDropLimit(s.changed, s.live, log.MaxDropPercent) }
	if check(l.unexpected) == nil && check(l.earlier) == nil {
		return nil
	}
	err := check(l.all)
	if err != nil && (log.Uncompacted || l.replaces) {
		return fmt.Errorf("%w: it drops or replaces %d of %d records, more than %d%%; if that is intended, raise "+
			"strandline.compaction.policy.max.percent", plugins.ErrDropLimit, l.all.changed, l.all.live, log.MaxDropPercent)
	}
	return err
}
