package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

// throttleFlag is the --throttle flag. The rate is nil unless the flag is given.
type throttleFlag struct{ rate *int64 }

func (f *throttleFlag) add(cmd *cobra.Command) {
	cmd.Flags().Var(f, "throttle", "bytes per second that each node may copy, such as 50MiB; 0 ends the limit")
}

func (*throttleFlag) Type() string   { return "size" }
func (*throttleFlag) String() string { return "" }

func (f *throttleFlag) Set(text string) error {
	rate, err := human.Bytes(strings.TrimSuffix(human.Trim(text), "/s"))
	f.rate = &rate
	return err
}

func rebalanceCommand() *cobra.Command {
	var a adminFlags
	var in client.Rebalance
	var throttle throttleFlag
	cmd := &cobra.Command{
		Use:   "rebalance [TOPIC...]",
		Short: "Spread replicas and leaders evenly over the nodes and racks, and add missing replicas",
		Long: `Gives each node that is online and not drained an equal number of replicas and preferred
leaders, and spreads each partition over as many racks as possible. Partitions with fewer
replicas than the default replication factor or min.insync.replicas get more.

The moves continue in the background, and an old replica is deleted only once the new one is
in sync. Run the command again to change the throttle.

Nodes that are offline or drained keep their replicas and get no more. Partitions that are
moving, switching or without a leader are left out. A partition that had fewer replicas
than min.insync.replicas goes on accepting acks=all writes meanwhile.

The throttle ends with --throttle 0, or by itself when it is a minute old and nothing is
moving. It does not apply to records that are read from the bucket, or to a partition that
rejects acks=all writes because too few replicas are in sync.`,
		Example: "  strandline cluster rebalance --dry-run\n  strandline cluster rebalance --throttle 50MiB",
		RunE: func(c *cobra.Command, topics []string) error {
			in.Topics, in.Throttle = topics, throttle.rate
			out, err := a.client().Rebalance(c.Context(), in)
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, out)
			}
			return printRebalanced(c.OutOrStdout(), in, out)
		},
	}
	a.add(cmd)
	throttle.add(cmd)
	cmd.Flags().BoolVar(&in.DryRun, "dry-run", false, "only show the moves")
	cmd.Flags().BoolVar(&in.Cancel, "cancel", false, "undo the reassignments that have not finished")
	cmd.Flags().IntVarP(&in.ReplicationFactor, "replication-factor", "r", 0,
		"raise partitions to this many replicas instead of the default; none is lowered")
	return cmd
}

func nodeList(ids []int32) string {
	return cmp.Or(strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ","), "-")
}

func printRebalanced(w io.Writer, in client.Rebalance, out client.Rebalanced) error {
	tw, added := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0), 0
	for i, m := range out.Moves {
		if i == 0 {
			fmt.Fprintln(tw, "PARTITION\tREPLICAS\tNEW REPLICAS")
		}
		human.Fprintf(tw, "%s/%d\t%s\t%s\n", m.Topic, m.Partition, nodeList(m.From), nodeList(m.To))
		added += len(slices.DeleteFunc(slices.Clone(m.To), func(id int32) bool { return slices.Contains(m.From, id) }))
	}
	partitions := human.Count(len(out.Moves), "partition")
	verb := map[bool]string{false: "reassigning", true: "would reassign"}
	switch {
	case len(out.Moves) == 0:
		fmt.Fprintln(tw, "no partition needs to be reassigned")
	case in.Cancel:
		human.Fprintf(tw, "%s %s back\n", verb[in.DryRun], partitions)
	default:
		human.Fprintf(tw, "%s %s, with %s\n", verb[in.DryRun], partitions, human.Count(added, "new replica"))
	}
	if out.Reassigning > 0 {
		limit := "not throttled"
		if out.Throttle > 0 {
			limit = "throttled to " + humanBytes(out.Throttle) + "/s for each node"
		}
		human.Fprintf(tw, "%s in progress, %s; see `strandline cluster status`\n",
			human.Count(out.Reassigning, "reassignment"), limit)
	}
	return tw.Flush()
}

func removeNodeCommand() *cobra.Command {
	var in client.Rebalance
	var reassign bool
	var throttle throttleFlag
	const short = "Remove a node from the cluster"
	cmd := nodeCommand("remove", short, func(c *cobra.Command, api *client.Client, node int32) (string, error) {
		in.Evacuate, in.Throttle = &node, throttle.rate
		if reassign {
			if err := evacuate(c, api, in); err != nil {
				return "", err
			}
		} else if in.Throttle != nil || in.ReplicationFactor != 0 {
			return "", usageError{errors.New("--throttle and --replication-factor need --reassign")}
		}
		return "removed node %d", api.RemoveNode(c.Context(), node)
	})
	cmd.Long = `Removes a node that is stopped and has no replicas. If the status awaits the node after a
recovery or a rollback, that gives up the records of the partitions that had moved to it.

--reassign first moves the node's replicas to the other nodes, drains it and waits for the
moves. It also waits until the records of deleted topics have moved or are in the trash.
The moves continue if the command is interrupted. A node that is still running is then left
empty: stop it, and run the command again. Keep its disk until the command has succeeded.

The command refuses to lower the number of replicas unless you allow that with
--replication-factor N, as when going from three nodes to two. A node that is lost for
good is removed in the same way; if it had a partition's only in-sync replica, the command
adds a replica and asks for an unclean election.`
	throttle.add(cmd)
	cmd.Flags().BoolVar(&reassign, "reassign", false, "move the node's replicas to the other nodes first")
	cmd.Flags().IntVarP(&in.ReplicationFactor, "replication-factor", "r", 0,
		"if no other node can take a replica, drop it as long as this many remain")
	return cmd
}

// evacuate drains a node and waits until it has no replicas. It plans again while it waits, because
// a partition can lose its leader, and a new topic can get a replica on the node.
func evacuate(c *cobra.Command, api *client.Client, in client.Rebalance) error {
	ctx, node := c.Context(), *in.Evacuate
	if err := checkEvacuation(ctx, api, in); err != nil {
		return err
	}
	var plan client.Rebalanced
	var status client.Cluster
	refresh := func(ctx context.Context) error {
		moves, err := api.Rebalance(ctx, in)
		if err != nil {
			return err
		}
		in.Throttle = nil // an operator may change it while the command waits
		now, err := api.Cluster(ctx)
		if err == nil {
			plan, status = moves, now
		}
		return err
	}
	// The drain comes last, so that a refusal of the moves or their throttle does not leave the node drained.
	if err := refresh(ctx); err != nil {
		return err
	}
	if err := blockedMove(plan.Moves, true); err != nil {
		return err
	}
	if _, err := api.Drain(ctx, node); err != nil {
		return err
	}
	if err := refresh(ctx); err != nil {
		return err
	}
	return await(ctx, c.ErrOrStderr(), operation{
		name: "the reassignment", resume: fmt.Sprintf("strandline cluster remove %d --reassign", node), refresh: refresh,
		check: func() (bool, string, error) {
			n, listed := findNode(status, node)
			if err := blockedMove(plan.Moves, true); err != nil || !listed {
				return true, "", err
			}
			left := fmt.Sprintf("node %d has %s left", node, human.Count(n.Replicas, "replica"))
			switch {
			case n.Replicas > 0 && plan.Reassigning == 0:
				return false, left + "; see `strandline trash list` for deleted topics that are still being uploaded", nil
			case n.Replicas > 0:
				return false, left, nil
			case mayHaveReplicas(plan, status):
				return false, "waiting for the moves of new or deleted topics", nil
			case n.Status == "online":
				return true, "", errStillRunning(ctx, api, node)
			}
			return true, "", nil
		},
	})
}

// mayHaveReplicas is for a node that is empty in the status, which can lag. The plan comes from the database. Up to
// release 0.6.0 both omit the replicas of deleted topics, so any move that the status lacks may be one of the node's.
func mayHaveReplicas(plan client.Rebalanced, status client.Cluster) bool {
	if plan.Remaining != nil {
		return *plan.Remaining > 0
	}
	return len(plan.Moves) > 0 || plan.Reassigning > status.Reassigning
}

func findNode(status client.Cluster, id int32) (_ client.Node, listed bool) {
	if i := slices.IndexFunc(status.Nodes, func(n client.Node) bool { return n.ID == id }); i >= 0 {
		return status.Nodes[i], true
	}
	return client.Node{}, false
}

// checkEvacuation returns the refusal of an evacuation, and changes nothing. The moves of a lost node begin even
// if their partitions have no leader, because an unclean election needs the new replicas.
func checkEvacuation(ctx context.Context, api *client.Client, in client.Rebalance) error {
	in.DryRun = true
	plan, err := api.Rebalance(ctx, in)
	if err != nil {
		return err
	}
	status, err := api.Cluster(ctx)
	n, _ := findNode(status, *in.Evacuate)
	return cmp.Or(err, blockedMove(plan.Moves, n.Status == "online"))
}

// errStillRunning says how to remove an empty node. It names the logs that only this disk may have, and that no move
// takes along.
func errStillRunning(ctx context.Context, api *client.Client, node int32) error {
	err := fmt.Errorf("node %d has no replicas now, but is still running: "+
		"stop it, and run `strandline cluster remove %[1]d`; it is drained until then", node)
	status, unknown := api.Status(ctx)
	if unknown != nil {
		return fmt.Errorf("%w; check `strandline status` before you discard its disk", err)
	}
	for _, c := range status.Conditions {
		if c.Code == "logs-set-aside" && c.Node != nil && *c.Node == node {
			return fmt.Errorf("%w; keep its disk, because %s", err, c.Cause)
		}
	}
	return err
}

// blockedMove returns an error for the moves that cannot begin and, if begun is set, cannot finish.
func blockedMove(moves []client.Move, begun bool) error {
	blocked := slices.DeleteFunc(slices.Clone(moves), func(m client.Move) bool {
		return m.Blocked == "" || !begun && len(m.To) > 0
	})
	if len(blocked) == 0 {
		return nil
	}
	first := blocked[0]
	return fmt.Errorf("%s cannot move; %s/%d: %s",
		human.Count(len(blocked), "partition"), first.Topic, first.Partition, first.Blocked)
}
