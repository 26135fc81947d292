package topicconfig

import (
	"maps"
	"math"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers/partition"
)

// UndoTime is the setting that limits how long a removal can be undone.
const UndoTime = "strandline.undo.ms"

func undoSettings() []TopicSetting {
	return []TopicSetting{
		integer(UndoTime, "", TypeLong, "86400000", 0, math.MaxInt64,
			"Milliseconds for which `strandline topic restore` can bring back what a deletion, a trim, a purge or "+
				"shortened retention has removed from a tiered topic. 0: not at all, which also applies if the topic "+
				"sets file.delete.delay.ms but not this.",
			func(*partition.Config, int64) {}).since(format.Trash), // applied by the trash
	}
}

// Undo returns how long the records that a person removes from a topic stay in the trash.
func (s *Table) Undo(set map[string]string) time.Duration {
	value, source := s.value(s.byName[UndoTime], set)
	if _, own := set["file.delete.delay.ms"]; own && source != SourceTopic || Importing(set) || !s.Remote(set) {
		return 0
	}
	return millis(IntegerOrZero(value))
}

// Shortening reports whether records can expire under after that before has kept. It also returns the earlier
// values of the changed settings that decide what is deleted, without a legal hold.
func (s *Table) Shortening(before, after map[string]string) (earlier map[string]string, shortens bool) {
	was, is := s.Config(before), s.Config(after)
	was.Retention.LegalHold = was.Retention.LegalHold && !is.Retention.LegalHold
	limited := is.Retention.Policy == partition.Policy{} // a policy has its own grace period
	if !DeletesMore(was, is) && (!limited || !protectsLess(was, is)) {
		return nil, false
	}
	earlier = map[string]string{}
	for name, t := range s.byName {
		old, _ := s.value(t, before)
		if now, _ := s.value(t, after); now != old && decidesDeletion(name) && name != LegalHold {
			earlier[name] = old
		}
	}
	return earlier, true
}

// Inheriting returns set with the given defaults in place of the node's.
func Inheriting(defaults, set map[string]string) map[string]string {
	out := map[string]string{}
	for name, value := range defaults {
		if !ignoresNodeDefault(name, set) {
			out[name] = value
		}
	}
	maps.Copy(out, set)
	return out
}
