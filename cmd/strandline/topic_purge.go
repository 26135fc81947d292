package main

import (
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func topicPurgeCommand() *cobra.Command {
	var a adminFlags
	var acceptLoss bool
	cmd := &cobra.Command{
		Use:   "purge TOPIC/PARTITION | TOPIC",
		Short: "Delete all records and restart at offset 0",
		Long: `Empties partitions on disk and in the bucket. Offsets restart at 0, committed offsets are
deleted, and settings are kept. Without --yes, this is a dry run.

Consumers that validate their position (KIP-320: Java, franz-go, librdkafka since 2.1)
detect the truncation, and other group members detect it at their next commit. Stop all
other consumers first, because they may keep their position and skip new records.
Producers get retriable errors during the purge.

To delete old records without resetting offsets, use "strandline topic trim".`,
		Example: "  strandline topic purge orders/0\n  strandline topic purge orders --yes",
		Args:    exactly("TOPIC/PARTITION or TOPIC"),
		RunE:    func(c *cobra.Command, args []string) error { return purge(c, &a, acceptLoss, args[0]) },
	}
	a.add(cmd)
	addConsentFlags(cmd, "confirm the deletion")
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, acceptUndoLossUsage)
	return cmd
}

// purge deletes exactly the history generations that its dry run found, or none.
func purge(c *cobra.Command, a *adminFlags, acceptLoss bool, what string) error {
	topic, partitions, err := partitionsOf(c, a, what)
	if err != nil {
		return err
	}
	req := client.Purge{DryRun: true}
	for _, p := range partitions {
		req.Partitions = append(req.Partitions, client.History{Partition: p})
	}
	plan, err := a.client().Purge(c.Context(), topic, req)
	if err != nil {
		return err
	}
	for _, p := range plan.Partitions {
		warnOfTrashGap(c, topic, p.Partition, p.TrashGap)
	}
	if plan.TrashUnknown {
		fmt.Fprintln(c.ErrOrStderr(), "warning:", trashUnknownText)
	}
	if confirmed(c) {
		req = client.Purge{Confirm: true, AcceptLoss: acceptLoss}
		for _, p := range plan.Partitions {
			req.Partitions = append(req.Partitions, p.History)
		}
		explainUndo := watchTrash(c, a, topic, "purge")
		if plan, err = a.client().Purge(c.Context(), topic, req); err != nil {
			return err
		}
		defer explainUndo()
	} else {
		for _, p := range plan.Partitions {
			warnOfUndoObstacle(c, topic, p.Partition, p.UndoObstacle)
		}
		defer warnIfPermanent(c, a, topic, false)
	}
	if a.json {
		return printJSON(c, plan)
	}
	if err := printPurged(c.OutOrStdout(), plan); err != nil {
		return err
	}
	summary := "dry run: nothing was deleted; pass --yes to apply, without --dry-run"
	if confirmed(c) {
		summary = "deleted all records; offsets restart at 0"
	}
	_, err = fmt.Fprintln(c.OutOrStdout(), summary)
	return err
}

func printPurged(w io.Writer, p client.Purged) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "PARTITION\tHISTORY\tLOG START\tLOG END\tSEGMENTS\tON DISK\tIN BUCKET")
	for _, t := range p.Partitions {
		if t.Unknown != "" {
			human.Fprintf(tw, "%s/%d\t%d\tunknown: %s\n", p.Topic, t.Partition, t.HistoryGen, t.Unknown)
			continue
		}
		human.Fprintf(tw, "%s/%d\t%d\t%d\t%d\t%d\t%s\t%s\n", p.Topic, t.Partition, t.HistoryGen, t.LogStart, t.HighWatermark, t.Segments, humanBytes(t.LocalBytes), humanBytes(t.RemoteBytes))
	}
	return tw.Flush()
}
