package health

// The condition of the logs that a node has set aside.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
)

// namedAside limits the directories that a cause names, since a recovery can set thousands aside.
const namedAside = 10

func asideCause(logs []broker.AsideLog, revertedPurges []string) string {
	var whole, saved []string // the former are more likely to be the last copy
	for _, l := range logs {
		place := "unknown topic"
		if l.Topic != "" {
			place = argument(tiers.TopicPartition{Topic: l.Topic, Partition: l.Partition.Index})
		}
		switch {
		case l.OnlySaved:
			saved = append(saved, fmt.Sprintf("%s (%s, only saved files)", l.Dir, place))
		case l.From == tiers.NoOffset:
			whole = append(whole, fmt.Sprintf("%s (%s)", l.Dir, place))
		default:
			whole = append(whole, fmt.Sprintf("%s (%s from offset %d)", l.Dir, place, l.From))
		}
	}
	names := slices.Concat(whole, saved)
	if len(names) > namedAside {
		names = append(names[:namedAside], fmt.Sprintf("and %d more", len(names)-namedAside))
	}
	cause := fmt.Sprintf("a rollback, a recovery, a move or an accepted loss has set aside %s, which may have records "+
		"that nothing else has: %s", human.Count(len(logs), "log"), strings.Join(names, ", "))
	if len(revertedPurges) > 0 {
		cause += fmt.Sprintf("; the purge of %s is undone, including %s, so the purged records are served again",
			human.Count(len(revertedPurges), "partition"), revertedPurges[0])
	}
	return cause
}

// asideSteps advises the removal of a directory only after a step that covers each kind of file in it.
func asideSteps(logs []broker.AsideLog) (steps []client.Step) {
	if slices.ContainsFunc(logs, func(l broker.AsideLog) bool { return !l.OnlySaved }) {
		steps = append(steps, recheck("to keep a log's records, choose an unused topic name, copy the subdirectory h1, "+
			"or a later one after a purge, to DIR/TOPIC-N for partition N, and run "+
			"`strandline import TOPIC --log-dir DIR --yes`"))
	}
	if slices.ContainsFunc(logs, func(l broker.AsideLog) bool { return l.HasSaved }) {
		steps = append(steps, run("to keep the records of a .stray or .damaged file, copy it alone to DIR/TOPIC-0 with "+
			".log after its 20 digits, and import that; you need them if its partition has ever lost records, or "+
			"fails this check", "verify --deep"))
	}
	return append(steps, recheck("remove each directory once you have the records that you need"))
}
