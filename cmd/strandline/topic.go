package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
)

const (
	defaultAdmin  = "127.0.0.1:8092"
	adminVariable = "STRANDLINE_ADMIN"
)

// adminFlags are shared by the commands that talk to a running node.
type adminFlags struct {
	address string
	json    bool
}

func (a *adminFlags) addAddress(c *cobra.Command) {
	c.Flags().StringVar(&a.address, "admin", cmp.Or(os.Getenv(adminVariable), defaultAdmin), "admin address of a node (or "+adminVariable+"); "+client.TokenVariable+" supplies the token")
}

func (a *adminFlags) add(c *cobra.Command) {
	a.addAddress(c)
	c.Flags().BoolVar(&a.json, "json", false, "print JSON")
}

func (a *adminFlags) client() *client.Client { return client.FromEnvironment(human.Trim(a.address)) }

func topicCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "topic", Short: "Manage topics and their records"}
	group(cmd)
	cmd.AddCommand(topicCreateCommand(), topicListCommand(), topicDescribeCommand(), topicConfigCommand(), topicRollCommand(), topicCopyCommand(), topicTrimCommand(), topicRetainCommand(), topicPurgeCommand(), topicDeleteCommand(), topicReopenCommand())
	cmd.AddCommand(topicRestoreCommand())
	cmd.AddCommand(topicElectCommand(), topicResumeDeletionCommand())
	cmd.AddCommand(topicMergeCommand())
	cmd.AddCommand(topicSwitchCommand(), topicCompactCommand(), topicEraseCommand(), topicProduceCommand(), topicConsumeCommand(), topicAddPartitionsCommand())
	return cmd
}

func topicCreateCommand() *cobra.Command {
	var a adminFlags
	var partitions int32
	var replicas int16
	var settings []string
	var check bool
	cmd := &cobra.Command{
		Use:     "create TOPIC",
		Short:   "Create a topic",
		Example: "  strandline topic create orders --partitions 4 --set segment.bytes=64MiB --set retention.ms=7d",
		Args:    exactly("the name of the topic"),
		RunE: func(c *cobra.Command, args []string) error {
			configs, err := parseSettings(settings)
			if err != nil {
				return err
			}
			req := client.NewTopic{Name: args[0], Configs: configs, CheckOnly: check}
			if c.Flags().Changed("partitions") {
				req.Partitions = &partitions
			}
			if c.Flags().Changed("replication-factor") {
				req.Replication = &replicas
			}
			t, err := a.client().CreateTopic(c.Context(), req)
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, t)
			}
			if check {
				_, err = human.Fprintf(c.OutOrStdout(),
					"the request is valid; topic %s was not created because of --dry-run\n", args[0])
				return err
			}
			_, err = human.Fprintf(c.OutOrStdout(), "created topic %s, partitions: %d, id %s\n", t.Name, t.Partitions, t.ID)
			return err
		},
	}
	a.add(cmd)
	cmd.Flags().Int32VarP(&partitions, "partitions", "p", 0, "number of partitions (default: the node's default partition count)")
	cmd.Flags().Int16VarP(&replicas, "replication-factor", "r", 0, "replicas of each partition (default: topics.default_replication_factor)")
	cmd.Flags().StringArrayVarP(&settings, "set", "s", nil, "a setting as NAME=VALUE; can be given several times")
	cmd.Flags().BoolVar(&check, "dry-run", false, "validate the request without creating the topic")
	return cmd
}

// parseSettings reads NAME=VALUE pairs.
func parseSettings(pairs []string) (map[string]string, error) {
	out := make(map[string]string, len(pairs))
	for _, p := range pairs {
		name, value, ok := strings.Cut(p, "=")
		if name = human.Trim(name); !ok || name == "" {
			return nil, usageError{fmt.Errorf("invalid setting %q: use the form NAME=VALUE", p)}
		}
		if _, twice := out[name]; twice {
			return nil, usageError{fmt.Errorf("setting %s is given twice", name)}
		}
		value, err := gateway.ParseTopicValue(name, value)
		if err != nil {
			return nil, usageError{fmt.Errorf("invalid value for setting %s: %w", name, err)}
		}
		out[name] = value
	}
	return out, nil
}

func topicListCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List topics with their sizes",
		Args:  exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			topics, err := a.client().TopicsWithSizes(c.Context())
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, topics)
			}
			tw := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
			fmt.Fprintln(tw, "TOPIC\tPARTITIONS\tID\tSIZE\tLOCAL\tREMOTE\tSETTINGS")
			for _, t := range topics {
				total, local, remote := "-", "-", "-"
				if s := t.Size; s != nil && s.Unavailable == 0 {
					total, local, remote = humanBytes(s.TotalBytes), humanBytes(s.LocalBytes), humanBytes(s.RemoteBytes)
				}
				human.Fprintf(tw, "%s\t%d\t%s\t%s\t%s\t%s\t%s\n", t.Name, t.Partitions, t.ID, total, local, remote, settingsText(t.Configs))
			}
			return tw.Flush()
		},
	}
	a.add(cmd)
	return cmd
}

func settingsText(configs map[string]string) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		parts = append(parts, name+"="+configs[name])
	}
	return strings.Join(parts, " ")
}

func topicDescribeCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "describe TOPIC",
		Short: "Show the partitions of a topic with their offsets and the bytes in each tier",
		Args:  exactly("the name of the topic"),
		RunE: func(c *cobra.Command, args []string) error {
			t, err := a.client().Topic(c.Context(), args[0])
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, t)
			}
			w := c.OutOrStdout()
			human.Fprintf(w, "topic %s  id %s  created %s\n", t.Name, t.ID, t.CreatedAt.Format("2006-01-02 15:04:05Z07:00"))
			if id, err := tiers.ParseTopicID(t.ID); err == nil {
				human.Fprintf(w, "topic id in hex, as in directory names and object keys: %s\n", id.Hex())
			}
			if t.DeletionSuspended != "" {
				human.Fprintf(w, "retention and compaction wait for `strandline topic resume-deletion %s`, because %s\n",
					t.Name, t.DeletionSuspended)
			}
			if t.Import != nil {
				human.Fprintf(w, "being imported from %s; rejects writes until `strandline import` opens it\n", t.Import.Source)
			}
			if at := t.SwitchRequestedAt; at != nil {
				human.Fprintf(w, "a switch to object-first storage has been waiting since %s: "+
					"see `strandline topic switch %s --status`\n", timeText(at.UnixMilli()), t.Name)
			}
			if len(t.Configs) > 0 {
				human.Fprintf(w, "settings %s\n", settingsText(t.Configs))
			}
			tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
			fmt.Fprintln(tw, "PARTITION\tSTATE\tEPOCH\tLOG START\tLOCAL START\tREMOTE END\tHIGH WATERMARK\tLOG END\tLOCAL\tREMOTE\tDISK ONLY")
			for _, p := range t.Detail {
				if p.State == "offline" && p.LogEnd == 0 { // the offsets are unknown
					human.Fprintf(tw, "%d\t%s\t%d\t-\t-\t-\t-\t-\t-\t-\t-\n", p.Index, p.State, p.LeaderEpoch)
					continue
				}
				human.Fprintf(tw, "%d\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%s in %s\t%s in %s\t%s\n", p.Index, p.State, p.LeaderEpoch, p.LogStart, p.LocalLogStart,
					p.RemoteEnd, p.HighWatermark, p.LogEnd, humanBytes(p.LocalBytes), human.Count(p.LocalSegments, "segment"),
					humanBytes(p.RemoteBytes), human.Count(p.RemoteSegments, "segment"), diskOnlyText(p))
			}
			if err := tw.Flush(); err != nil {
				return err
			}
			for _, p := range t.Detail {
				if p.Unreadable != "" {
					human.Fprintf(w, "partition %d: offsets %s are unreadable: run `strandline verify`\n", p.Index, p.Unreadable)
				}
				if p.Reason != "" {
					human.Fprintf(w, "partition %d: %s\n", p.Index, p.Reason)
				}
			}
			for _, p := range t.WaitingProducers {
				human.Fprintf(w, "producer %q is limited by latency to %.0f records/s, with %s in flight: %s\n",
					p.ClientID, p.RecordsPerSecond, human.Count(p.RecordsInFlight, "record"), p.Remedy)
			}
			return printAssignments(w, t.Assignments)
		},
	}
	a.add(cmd)
	return cmd
}

func diskOnlyText(p client.Partition) string {
	if p.DiskOnlyBytes == 0 {
		return "-"
	}
	return fmt.Sprintf("%s for %s", humanBytes(p.DiskOnlyBytes), time.Duration(p.DiskOnlySeconds)*time.Second)
}

func topicDeleteCommand() *cobra.Command {
	var a adminFlags
	var freeSpace bool
	cmd := &cobra.Command{
		Use:   "delete TOPIC",
		Short: "Delete a topic and its records on disk and in the bucket",
		Long: `Deletes a topic. The records of a tiered topic go to the trash, from which "strandline topic
restore" brings them back. Unless you pass --yes, the command first warns if that would not
work, and asks on a terminal.`,
		Args: exactly("the name of the topic"),
		RunE: func(c *cobra.Command, args []string) error {
			if isDryRun(c) || asks(c) {
				t, err := a.client().Topic(c.Context(), args[0])
				if err != nil {
					return err
				}
				printHeld(c.ErrOrStderr(), t)
			}
			if !confirmed(c) {
				warnIfPermanent(c, &a, args[0], freeSpace)
			}
			unknown := ""
			if !confirmed(c) && !freeSpace && warnOfDeletionGaps(c, &a, args[0]) {
				unknown = trashUnknownText
			}
			refusal := func() error { return a.client().PreviewDeleteTopic(c.Context(), args[0]) }
			effect := "this deletes the topic, and its records after any undo time"
			if freeSpace {
				effect = "this deletes the topic and its records at once"
			}
			if err := confirmPossible(c, effect, refusal); err != nil {
				return withIncomplete(err, unknown)
			}
			if freeSpace {
				return deleteToFreeSpace(c, &a, args[0])
			}
			explainUndo := watchTrash(c, &a, args[0], "delete")
			if err := a.client().DeleteTopic(c.Context(), args[0]); err != nil {
				return err
			}
			defer explainUndo()
			_, err := human.Fprintf(c.OutOrStdout(), "deleted topic %s\n", args[0])
			return err
		},
	}
	a.add(cmd)
	addConsentFlags(cmd, "confirm the deletion")
	cmd.Flags().BoolVar(&freeSpace, "free-space", false, freeSpaceUsage)
	return cmd
}

// printHeld lists the offsets that each partition of a topic holds.
func printHeld(w io.Writer, t client.TopicDetail) {
	for _, p := range t.Detail {
		if p.State == "offline" {
			human.Fprintf(w, "%s/%d: unknown, the partition is offline: %s\n", t.Name, p.Index, p.Reason)
			continue
		}
		human.Fprintf(w, "%s/%d: offsets [%d,%d), %s on disk, %s in the bucket\n",
			t.Name, p.Index, p.LogStart, p.LogEnd, humanBytes(p.LocalBytes), humanBytes(p.RemoteBytes))
	}
}

func deleteToFreeSpace(c *cobra.Command, a *adminFlags, topic string) error {
	freed, err := a.client().DeleteTopicToFreeSpace(c.Context(), topic)
	if err != nil {
		return err
	}
	if a.json {
		return printJSON(c, freed)
	}
	outcome := "deleted topic " + topic
	if !freed.Recorded {
		outcome = "topic " + topic + " stays listed until the bucket accepts writes"
	}
	_, err = fmt.Fprintf(c.OutOrStdout(), "%s; %s\n", outcome, freedText(freed))
	return err
}
