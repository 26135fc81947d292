package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/cluster"
	"github.com/strandline-io/strandline/gateway/internal/transactions"
	"github.com/strandline-io/strandline/tiers"
)

// Shared holds one node's view of the state that all nodes share.
type Shared struct {
	Self   int32
	Member *cluster.Member // nil on a single node
	Topics []control.Topic

	ConfigFlags string // as for a Node

	Publishing   error    // why metadata is not in the bucket yet
	Suspension   string   // why deletion is suspended
	Deletions    []string // the deleted topics that still wait for their upload
	Transactions []transactions.Stall
}

// Conditions judges the shared state.
func (s Shared) Conditions() []client.Condition {
	l := new(list)
	l.addErr(MetadataNotBackedUp, s.Publishing, restoreBucket())
	l.addEach(DeletionSuspended, []string{s.Suspension},
		run("see the settings, and what retention would delete", "topic resume-deletion --all --dry-run"),
		lossy(run("correct the settings, then let retention delete again", "topic resume-deletion --all")))
	l.addEach(DeletionPending, s.Deletions, run("see what delays the upload", "trash list"))
	for _, t := range s.Transactions {
		switch {
		case t.ID == "":
			l.add(TransactionStalled, t.Cause, recheck("start all nodes"))
		case t.Abortable:
			l.add(TransactionStalled, t.Cause, runOn("find its producer", "transaction describe", t.ID),
				lossy(runOn("or abort it, which discards its records", "transaction abort", t.ID)))
		default:
			l.add(TransactionStalled, t.Cause, runOn("find that partition", "transaction describe", t.ID))
		}
	}
	if s.Member != nil {
		state := s.Member.State()
		s.judgeLease(l)
		s.judgeReplicas(l, state)
		judgeNodes(l, state)
	}
	return l.items
}

func (s Shared) judgeLease(l *list) {
	err := s.Member.Err()
	if err == nil {
		return
	}
	repair := doctor("restore the connection to PostgreSQL")
	if s.Member.ReadErr() == nil {
		l.fail(DatabaseUnavailable, "no node has the control database: only reads, and acks=all writes to classic "+
			"partitions whose replicas are all in sync, are served", repair)
	}
	l.node = &s.Self
	l.add(LeaseLost, "this status may be outdated: "+err.Error(), repair)
	l.node = nil
}

func (s Shared) judgeReplicas(l *list, state *cluster.State) {
	sum := state.Summarize(s.Topics)
	ofAll := func(n int, one, many string) string {
		return fmt.Sprintf("%d of %s %s", n, human.Count(sum.Partitions, "partition"), human.Plural(n, one, many))
	}
	if sum.Leaderless > 0 {
		topic, p := s.firstLeaderless(state)
		first := tiers.TopicPartition{Topic: topic.Name, Partition: p.Index}
		l.add(PartitionLeaderless, ofAll(sum.Leaderless, "has", "have")+" no leader, including "+first.String(),
			s.leaderSteps(state, topic, p)...)
	}
	catchUp := recheck("start any stopped node, and wait for its replicas to catch up")
	var behind []string
	if sum.UnderReplicated > 0 {
		behind = append(behind, ofAll(sum.UnderReplicated, "is", "are")+" under-replicated")
	}
	for _, n := range state.Nodes {
		// This includes the new replicas of a reassignment, whose partitions are not under-replicated.
		if inSync, all := sum.InSync[n.ID], sum.Replicas[n.ID]; n.Status == cluster.Online && inSync < all {
			behind = append(behind, fmt.Sprintf("node %d has %d of %s in sync", n.ID, inSync, human.Count(all, "replica")))
		}
	}
	remedy := catchUp
	if sum.UnderReplicated == 0 && sum.Reassigning > 0 {
		remedy = recheck("wait for the new replicas of " + human.Count(sum.Reassigning, "reassignment") + " to catch up")
	}
	steps := []client.Step{remedy}
	if unknown := unstartedNodes(state, sum); len(unknown) > 0 { // the table of nodes lacks them
		behind = append(behind, nodeList(unknown)+human.Plural(len(unknown), " has", " have")+
			" not started since the recovery")
		steps = append(steps, recheck("if such a node is gone for good, start one with its ID and an empty directory; "+
			"you can then retire it with `strandline cluster remove N --reassign`"))
	}
	l.addEach(UnderReplicated, []string{strings.Join(behind, "; ")}, steps...)
	rejecting, short := s.Member.BelowMinInSync(s.Topics)
	if rejecting > 0 {
		l.add(TooFewInSync, "acks=all writes fail in "+human.Count(rejecting, "partition")+
			" with fewer in-sync replicas than min.insync.replicas", catchUp)
	}
	if len(short) > 0 {
		subject := human.Plural(len(short), "topic "+short[0]+" has",
			fmt.Sprintf("%d topics, including %s, have", len(short), short[0]))
		l.add(TooFewReplicas, subject+" fewer replicas than min.insync.replicas",
			runOn("lower that setting, or add replicas", "cluster rebalance", short[0]))
	}
}

// unstartedNodes returns the nodes that have replicas, but no entry in the cluster record.
func unstartedNodes(state *cluster.State, sum cluster.Summary) []tiers.NodeID {
	known := func(id tiers.NodeID) bool { return state.Node(id) != nil }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(sum.Replicas)), known)
}

func nodeList(ids []tiers.NodeID) string {
	return human.Plural(len(ids), "node ", "nodes ") + strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
}

func (s Shared) firstLeaderless(state *cluster.State) (control.Topic, control.Partition) {
	for _, t := range s.Topics {
		for _, p := range t.Partitions {
			if !state.HasLeader(p) {
				return t, p
			}
		}
	}
	return control.Topic{}, control.Partition{}
}

// leaderSteps returns what gives a partition a leader.
func (s Shared) leaderSteps(state *cluster.State, t control.Topic, p control.Partition) []client.Step {
	elect := func(text string) client.Step {
		name := argument(tiers.TopicPartition{Topic: t.Name, Partition: p.Index})
		return lossy(runOn(text, "topic elect", name, "--unclean")) // a reopening would give up repairable gaps too
	}
	switch awaited := state.Awaited(p); {
	case cluster.Recoverable(t, p):
		return []client.Step{
			run("its last in-sync replica has lost its disk; unless you can restore that, stop all nodes and recover",
				"recover"+s.ConfigFlags),
			elect("or elect a replica now, which leaves any group beyond the end of the log"),
		}
	case !p.Placement.Rebuilt:
		lastResort := elect("if they are lost, elect a replica that may lack acknowledged records")
		if cluster.SwitchForbidsUnclean(p) {
			lastResort = endSwitch(t, p)
		}
		return []client.Step{
			runOn("start the nodes that have its replicas, which this lists", "topic describe", t.Name), lastResort,
		}
	case len(awaited) == 0:
		return []client.Step{recheck("wait until its replicas have compared their logs")}
	default:
		steps := []client.Step{recheck("after a recovery or a rollback, its election awaits " + nodeList(awaited) +
			"; start " + human.Plural(len(awaited), "it", "each") +
			" with its data directory, or, last, with an empty one if that is lost")}
		if last := awaited[len(awaited)-1]; state.Summarize(s.Topics).Replicas[last] == 0 {
			steps = append(steps, lossy(runOn(fmt.Sprint("only if node ", last, " is gone for good, give up the records "+
				"of every partition that had moved to it; their offsets are assigned again"),
				"cluster remove", fmt.Sprint(last))))
		}
		return append(steps, elect("only if such a node cannot be replaced, give up the records that it alone may have"))
	}
}

// endSwitch takes the place of an unclean election, which a switch forbids.
func endSwitch(t control.Topic, p control.Partition) client.Step {
	if !p.Seal.Sealed() {
		return runOn("if they are lost, abort its switch, and check again", "topic switch", t.Name, "--abort")
	}
	const text = "if their disks are lost, force its switch on a node that has a replica, even an empty one"
	flags := []string{"--force-phase2", "--partition", fmt.Sprint(p.Index), "--accept-loss"}
	return lossy(runOn(text, "topic switch", t.Name, flags...))
}

// judgeNodes reports what the nodes have published with their leases. That is available even from a node that
// does not answer, or that runs an older release.
func judgeNodes(l *list, state *cluster.State) {
	details, awaited := run("see the details", "status"), state.PossibleHolders()
	for i := range state.Nodes {
		n := &state.Nodes[i]
		l.node = new(int32(n.ID))
		subject := fmt.Sprint("node ", n.ID, " ")
		if n.Status != cluster.Online {
			gone := run("or, if it is gone for good, move its replicas", fmt.Sprint("cluster remove ", n.ID, " --reassign"))
			if slices.Contains(awaited, n.ID) { // no partition can move before its election
				gone = recheck("if it is gone for good, start a node with its ID and an empty directory, after the others")
			}
			l.add(NodeOffline, subject+"is "+string(n.Status), recheck("start it"), gone)
			continue
		}
		for _, f := range state.Faults(n) {
			switch f.Of {
			case cluster.DiskFault:
				l.fail(DiskUnwritable, subject+f.Text, recheck("repair or grow its disk"))
			case cluster.ReplicaFault:
				l.fail(PartitionOffline, subject+f.Text, details)
			case cluster.RecordsFault:
				l.fail(RecordsUnreadable, subject+f.Text, run("list and repair them", "verify"))
			case cluster.BucketFault:
				l.fail(BucketUnavailable, subject+f.Text, restoreBucket())
			case cluster.WALFault:
				l.fail(WALBlocked, subject+f.Text, restoreBucket())
			case cluster.LinkFault:
				l.fail(NodeUnreachable, subject+f.Text, recheck("restore the network between the nodes"))
			}
		}
		if n.Health.Unfit {
			l.add(NodeUnfit, subject+"leaves its leaderships to other nodes until it has recovered",
				recheck("remove its other faults, and wait for one lease"))
		}
	}
}
