package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
)

// Requests holds the stored requests of the cluster, which only the control database has.
type Requests struct {
	Erasures []client.Erase
	Reverted []client.Erase // the parts whose records a backup can have brought back
	Restores []client.TopicRestore
	Switches map[string]string // by topic, why a switch has not begun despite an attempt
}

// Conditions judges the requests that cannot advance.
func (r Requests) Conditions() []client.Condition {
	l := new(list)
	for _, e := range r.Erasures {
		if len(e.Blocked) > 0 && e.EndedAt.IsZero() {
			l.add(EraseBlocked,
				fmt.Sprintf("erase request %s is blocked in topic %s: %s", e.ID, e.Topic, strings.Join(e.Blocked, "; ")),
				runOn("remove the obstacle, and follow the request as it continues", "topic erase", e.Topic, "--status"))
		}
	}
	for _, e := range r.Reverted {
		l.add(EraseReverted, fmt.Sprintf("a recovery has used copies from before the end of erase request %s, "+
			"so its records can be back in topic %s", e.ID, e.Topic),
			runOn("repeat the request with the same keys and targets, then check that the newer one is complete",
				"topic erase", e.Topic, "--status"),
			run("only then, or if the records may stay, close this finding", "topic erase --settle "+e.ID))
	}
	for _, restore := range r.Restores {
		if restore.State == client.RestoreRunning && restore.Error != "" {
			l.add(RestoreBlocked, fmt.Sprintf("the restore of %s as %s is being retried: %s",
				restore.Topic, restore.As, restore.Error), recheck("remove the obstacle"))
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(r.Switches)) {
		l.add(SwitchBlocked, fmt.Sprintf("the switch of %s to object-first has not begun: %s", topic, r.Switches[topic]),
			runOn("see what it waits for", "topic switch", topic, "--status"),
			runOn("or cancel it", "topic switch", topic, "--abort"))
	}
	return l.items
}

// Incomplete returns the condition for a part of the status that could not be read.
func Incomplete(part string, err error) []client.Condition {
	l := new(list)
	l.add(StatusIncomplete, fmt.Sprintf("this status lacks %s: %v", part, err), recheck("remove the cause"))
	return l.items
}

// Unreachable returns the condition for a node that holds a lease, but did not answer the node that asked it.
func Unreachable(asker, peer tiers.NodeID) []client.Condition {
	l := &list{node: new(int32(asker))}
	l.add(NodeUnreachable, fmt.Sprintf("node %d cannot reach node %d", asker, peer),
		recheck(fmt.Sprintf("start node %d if it has stopped, or restore the network between the nodes", peer)))
	return l.items
}
