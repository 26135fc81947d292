package rebuild

// A recovery can join an older copy of a compacted log to a newer one whose tombstones have expired. Consumers may be
// served from the newer copy at first, and a later rewrite then continues from the older one.

import (
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
)

const keysCanReturn = "deleted keys and earlier values can return in these compacted topics, even at a later compaction"

// compactedTopics returns the names of the selected topics that are compacted.
func (r *run) compactedTopics(selected func(control.Topic) bool) (names []string, _ error) {
	settings, err := topicconfig.NewReplicated(true, true, r.opts.Defaults)
	if err != nil {
		return nil, err
	}
	for _, t := range r.state.Topics {
		if !t.Deleted() && selected(t) && compacts(settings.Describe(t.Configs)) {
			names = append(names, t.Name)
		}
	}
	return names, nil
}

func compacts(settings []topicconfig.ConfigEntry) bool {
	return slices.ContainsFunc(settings, func(e topicconfig.ConfigEntry) bool {
		return e.Name == topicconfig.CleanupPolicy && strings.Contains(e.Value, "compact")
	})
}

// notePromotedCompacted names every compacted topic of a promotion in place that does not keep the database, because
// the backup does not show which of them the disks have compacted since the round.
func (r *run) notePromotedCompacted() error {
	if r.opts.Survivor == nil || r.kept != nil {
		return nil
	}
	names, err := r.compactedTopics(func(control.Topic) bool { return true })
	r.noteNames(names, keysCanReturn)
	return err
}

// findCompacted names the compacted topics for which the backup has a segment that the database had replaced, or
// lacks one that may have held tombstones.
func (r *run) findCompacted() (err error) {
	current, outdated := map[tiers.SegmentID]bool{}, map[tiers.TopicID]bool{}
	for _, rows := range r.kept.uploads {
		for _, row := range rows {
			current[row.ID] = true
		}
	}
	partitions := partitionsOf(r.state)
	for _, row := range r.state.Segments {
		if row.State == tiers.CopyFinished && row.End > partitions[row.Partition].LogStart && !current[row.ID] {
			outdated[row.Partition.Topic] = true
		}
	}
	for _, s := range r.salvages {
		outdated[s.id.Topic] = true
	}
	for _, p := range r.report.Partitions {
		outdated[p.ID] = outdated[p.ID] || len(p.Gaps)+len(p.Unconfirmed) > 0
	}
	r.kept.findings.Compacted, err = r.compactedTopics(func(t control.Topic) bool { return outdated[t.ID] })
	return err
}
