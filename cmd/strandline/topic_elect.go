package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func topicElectCommand() *cobra.Command {
	var a adminFlags
	var in client.Elect
	cmd := &cobra.Command{
		Use:   "elect TOPIC[/PARTITION]",
		Short: "Restore the preferred leaders, or elect a replica for a partition without a leader",
		Long: `Makes the first replica of each partition its leader, if that replica is in sync.

--unclean instead gives each partition without a leader to the online replica with the newest
records, and fails if an online replica does not answer. Records that neither that replica nor
the bucket has are lost, and this cannot be undone. Partitions that have a leader are left alone.`,
		Example: "  strandline topic elect orders\n  strandline topic elect orders/0 --unclean",
		Args:    exactly("TOPIC or TOPIC/PARTITION"),
		RunE: func(c *cobra.Command, args []string) error {
			topic := args[0]
			if strings.Contains(topic, "/") {
				name, index, err := parsePartition(topic)
				if err != nil {
					return err
				}
				topic, in.Partitions = name, []int32{index}
			}
			if isDryRun(c) {
				return previewElections(c, a.client(), topic, in)
			}
			out, err := a.client().Elect(c.Context(), topic, in)
			w := c.OutOrStdout()
			if err == nil && a.json {
				w, err = io.Discard, printJSON(c, out)
			}
			if err != nil {
				return err
			}
			return printElections(w, topic, out.Partitions)
		},
	}
	a.add(cmd)
	addDryRun(cmd)
	cmd.Flags().BoolVar(&in.Unclean, "unclean", false, "elect a replica that may lack acknowledged records")
	return cmd
}

// previewElections names the partitions that need an election, and what an unclean one would lose.
func previewElections(c *cobra.Command, api *client.Client, topic string, in client.Elect) error {
	t, err := api.Topic(c.Context(), topic)
	if err != nil {
		return err
	}
	if len(t.Assignments) == 0 {
		return errors.New("an election needs a cluster, but the node runs standalone")
	}
	if len(in.Partitions) > 0 && int(in.Partitions[0]) >= len(t.Assignments) {
		return fmt.Errorf("partition %s/%d does not exist", topic, in.Partitions[0])
	}
	due := slices.DeleteFunc(t.Assignments, func(a client.Assignment) bool {
		selected := len(in.Partitions) == 0 || slices.Contains(in.Partitions, a.Partition)
		return !selected || in.Unclean && a.Leader >= 0 || slices.Index(a.Replicas, a.Leader) == 0
	})
	if in.Unclean {
		return dryRunEnd{previewUnclean(c, api, topic, due)}
	}
	for _, a := range due {
		human.Fprintf(c.ErrOrStderr(), "%s/%d: its first replica would lead, if that is in sync\n", topic, a.Partition)
	}
	return dryRunEnd{due}
}

// leaderless is a partition in the dry run of an unclean election.
type leaderless struct {
	client.Assignment
	Election   *client.UncleanElection `json:"election,omitempty"`   // nil if the node cannot tell
	Incomplete string                  `json:"incomplete,omitempty"` // why it cannot
}

// previewUnclean prints what the unclean elections of partitions without a leader would lose.
func previewUnclean(c *cobra.Command, api *client.Client, topic string, due []client.Assignment) []leaderless {
	out := make([]leaderless, len(due))
	if len(due) == 0 {
		return out
	}
	preview, err := api.PreviewUncleanElections(c.Context(), topic)
	incomplete := ""
	if err != nil { // releases up to 0.6.0 lack the route
		incomplete = "the preview is incomplete, because the node did not compare the replicas' logs: " + err.Error()
	}
	for i, a := range due {
		out[i] = leaderless{Assignment: a, Incomplete: incomplete}
		effects := []string{"it has no leader, and would lose the records that only these nodes have: " + nodeList(a.InSync)}
		same := func(e client.UncleanElection) bool { return e.Partition == a.Partition }
		if k := slices.IndexFunc(preview.Partitions, same); k >= 0 {
			out[i].Election = &preview.Partitions[k]
			effects = describeUnclean(preview.Partitions[k])
		}
		human.Fprintf(c.ErrOrStderr(), "%s/%d: %s\n", topic, a.Partition, effects[0])
		for _, line := range effects[1:] { // human.Fprintf would escape a line break in a value
			human.Fprintf(c.ErrOrStderr(), "  %s\n", line)
		}
	}
	if incomplete != "" {
		human.Fprintf(c.ErrOrStderr(), "warning: %s\n", incomplete)
	}
	return out
}

func describeUnclean(e client.UncleanElection) []string {
	if e.Error != "" {
		return []string{"the election would fail: " + e.Error}
	}
	lines := []string{fmt.Sprintf("node %d would lead, with a log that ends at offset %d", e.Leader, e.LogEnd)}
	if e.LogEnd < 0 {
		lines[0] = fmt.Sprintf("node %d would lead, but cannot open its log", e.Leader)
	}
	if e.BucketEnd > 0 {
		lines = append(lines, fmt.Sprintf("it would continue with the bucket's log, which ends at offset %d, and "+
			"discard any records of its own that differ", e.BucketEnd))
	}
	for _, d := range e.Discarded {
		lines = append(lines, fmt.Sprintf("node %d would discard its last %s", d.Node, human.Count(d.Count, "offset")))
	}
	if len(e.Discarded) == 0 && e.BucketEnd == 0 {
		lines = append(lines, "no online replica would discard a record")
	}
	if len(e.Unknown) > 0 {
		lines = append(lines, fmt.Sprintf("any records that exist only on %s %s would be lost, and cannot be counted",
			human.Plural(len(e.Unknown), "node", "nodes"), nodeList(e.Unknown)))
	}
	if len(e.Older) > 0 {
		lines = append(lines, "more may be discarded, because these nodes run release 0.6.0 or earlier "+
			"and report no leader epochs: "+nodeList(e.Older))
	}
	return lines
}

// printElections returns an error if any election failed.
func printElections(w io.Writer, topic string, elections []client.Election) error {
	failed := 0
	for _, e := range elections {
		switch {
		case e.Error != "":
			failed++
			human.Fprintf(w, "%s/%d: %s\n", topic, e.Partition, e.Error)
		case e.Elected:
			human.Fprintf(w, "%s/%d: elected node %d\n", topic, e.Partition, e.Leader)
		default:
			human.Fprintf(w, "%s/%d: node %d is already the leader\n", topic, e.Partition, e.Leader)
		}
	}
	if failed > 0 {
		return fmt.Errorf("the election failed for %d of %s", failed, human.Count(len(elections), "partition"))
	}
	return nil
}
