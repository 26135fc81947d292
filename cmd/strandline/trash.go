package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/pause"
)

func trashCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "trash", Short: "List and empty the removed records that can still be restored"}
	group(cmd)
	cmd.AddCommand(trashListCommand(), trashEmptyCommand())
	return cmd
}

func trashListCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "list [TOPIC]",
		Short: "List what can be restored, and the recent restores",
		Long: `Lists the records that a deletion, a trim, a purge, shortened retention or a retention
policy has removed, and that "strandline topic restore" can bring back. Each purge is one
entry, and so is everything that another cause has removed from a topic. UNTIL is when
the first of its records are deleted for good, unless they are held by a legal hold or a
suspension of deletion. Sizes are estimates.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			topic := append(args, "")[0]
			trash, err := a.client().Trash(c.Context(), topic)
			if err != nil {
				return err
			}
			recent, err := a.client().TopicRestores(c.Context())
			if err != nil {
				return err
			}
			recent.Restores = slices.DeleteFunc(recent.Restores, func(r client.TopicRestore) bool {
				return topic != "" && r.Topic != topic && r.As != topic
			})
			if a.json {
				return printJSON(c, struct {
					client.Trash
					client.TopicRestores
				}{trash, recent})
			}
			err = printTrash(c.OutOrStdout(), trash)
			for _, r := range recent.Restores {
				human.Fprintf(c.OutOrStdout(), "recent restore of %s as %s: %s\n", r.Topic, r.As, restoreState(r))
			}
			return err
		},
	}
	a.add(cmd)
	return cmd
}

func trashEmptyCommand() *cobra.Command {
	var a adminFlags
	var all bool
	cmd := &cobra.Command{
		Use:   "empty TOPIC | --all",
		Short: "Delete removed records for good",
		Long: `Deletes the trash of every topic that has had this name. Without --yes, this is a dry run.
A legal hold prevents it, and a running restore keeps what it needs until it ends.`,
		Example: "  strandline trash empty orders --yes",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			request := client.EmptyTrash{Topic: append(args, "")[0], All: all}
			if all == (request.Topic != "") {
				return usageError{errors.New("give either the name of a topic or --all")}
			}
			var trash client.Trash
			if confirmed(c) {
				trash, err = a.client().EmptyTrash(c.Context(), request)
			} else {
				trash, err = a.client().Trash(c.Context(), request.Topic)
			}
			switch {
			case err != nil:
				return err
			case a.json:
				return printJSON(c, trash)
			}
			if err = printTrash(c.OutOrStdout(), trash); err == nil && len(trash.Entries)+len(trash.Restoring) > 0 {
				_, err = fmt.Fprintln(c.OutOrStdout(), emptiedText(trash, confirmed(c)))
			}
			return err
		},
	}
	a.add(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "the trash of every topic")
	addConsentFlags(cmd, "confirm the deletion")
	return cmd
}

func emptiedText(trash client.Trash, applied bool) string {
	switch {
	case !applied:
		return "dry run: nothing was deleted; pass --yes to apply, without --dry-run"
	case len(trash.Restoring) > 0:
		return "emptied the trash, but records are still being restored to " + strings.Join(trash.Restoring, ", ") +
			"; a restore keeps its source until it ends, or until its new topic is deleted"
	}
	return "deleted these records for good"
}

func printTrash(w io.Writer, trash client.Trash) error {
	if len(trash.Entries) == 0 {
		_, err := fmt.Fprintln(w, "nothing is in the trash")
		return err
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "TOPIC\tCAUSE\tREMOVED\tUNTIL\tPARTITIONS\tOFFSETS\tSIZE\tENTRY")
	for _, e := range trash.Entries {
		until, offsets, size := e.Until.Format(time.RFC3339), fmt.Sprint(e.Offsets), humanBytes(e.Bytes)
		if e.Held {
			until += " (held)"
		}
		switch {
		case e.Uploading:
			offsets, size = "(uploading)", "-"
		case e.Erased:
			offsets += " (before an erasure)"
		case e.Partial:
			offsets += " (with gaps)"
		}
		human.Fprintf(tw, "%s\t%s\t%s\t%s\t%d\t%s\t%s\t%s\n",
			e.Topic, e.Cause, e.RemovedAt.Format(time.RFC3339), until, e.Partitions, offsets, size, e.ID)
	}
	err := tw.Flush()
	for _, e := range trash.Entries {
		if e.Obstacle != "" {
			human.Fprintf(w, "the upload of %s is delayed: %s\n", e.Topic, e.Obstacle)
		}
	}
	return err
}

// warnIfPermanent belongs to the preview of a removal.
func warnIfPermanent(c *cobra.Command, a *adminFlags, topic string, freeSpace bool) {
	if freeSpace {
		fmt.Fprintln(c.ErrOrStderr(), "warning: --free-space cannot be undone, and also deletes the partitions' trash")
		return
	}
	trash, err := a.client().Trash(c.Context(), topic)
	if err == nil && trash.UndoMs != nil && *trash.UndoMs == 0 {
		fmt.Fprintln(c.ErrOrStderr(), "warning: this could not be undone, because the topic has no trash; "+
			"that takes remote storage, format level 4 and strandline.undo.ms")
		return
	}
	if trash.RestoreRefusal != "" {
		human.Fprintf(c.ErrOrStderr(), "%s\n", erasureWarning+trash.RestoreRefusal)
	}
	if trash.DiskLow {
		fmt.Fprintln(c.ErrOrStderr(), diskLowWarning)
	}
}

const erasureWarning = "warning: an undo is refused for now, and the trash keeps expiring: "

// warnOfDeletionGaps prints what the trash of a deleted topic would lack. The leaders upload the same records as for a
// purge, so its dry run has their answers. The deletion's own dry run reports a refusal. The result is true if a
// leader's release does not tell.
func warnOfDeletionGaps(c *cobra.Command, a *adminFlags, topic string) (unknown bool) {
	plan, err := a.client().Purge(c.Context(), topic, client.Purge{DryRun: true})
	if err != nil {
		return false
	}
	for _, p := range plan.Partitions {
		warnOfTrashGap(c, topic, p.Partition, p.TrashGap)
	}
	if plan.TrashUnknown {
		fmt.Fprintln(c.ErrOrStderr(), "warning:", trashUnknownText)
	}
	return plan.TrashUnknown
}

const diskLowWarning = "warning: the node's disk is nearly full, so it may give up the trash to make room"

// settledTrash gives the upload of a deleted topic two seconds, so that a small one is reported with its result.
func settledTrash(ctx context.Context, api *client.Client, topic string) (client.Trash, error) {
	until, uploading := time.Now().Add(2*time.Second), func(e client.TrashEntry) bool { return e.Uploading }
	for retry := pause.Doubling(20*time.Millisecond, time.Second/4); ; {
		trash, err := api.Trash(ctx, topic)
		if err != nil || !slices.ContainsFunc(trash.Entries, uploading) || time.Now().After(until) || !retry.Wait(ctx) {
			return trash, err
		}
	}
}

// watchTrash precedes a command's removal of records. The function that it returns follows the removal, and says
// how to undo it. That comes from the node's trash, so it is silent if the node does not answer.
func watchTrash(c *cobra.Command, a *adminFlags, topic, cause string) (explain func()) {
	before, unknown := a.client().Trash(c.Context(), topic)
	return func() {
		after, err := settledTrash(c.Context(), a.client(), topic)
		if unknown == nil && err == nil {
			for _, line := range undoLines(topic, cause, before, after) {
				human.Fprintf(c.ErrOrStderr(), "%s\n", line)
			}
		}
	}
}

func undoLines(topic, cause string, before, after client.Trash) []string {
	command := "strandline topic restore " + topic
	if cause != "delete" {
		command += " --as NAME"
	}
	if cause == "retention" {
		if len(after.Shortened) == 0 || slices.Equal(before.Shortened, after.Shortened) {
			return nil
		}
		return []string{fmt.Sprintf("to get back any records that now expire, run `%s` before %s",
			command, after.Shortened[0].Until.Format(time.RFC3339))}
	}
	for _, e := range slices.Backward(after.Entries) {
		known := func(old client.TrashEntry) bool {
			return old.ID == e.ID && (old.Uploading || old.RemovedAt.Equal(e.RemovedAt))
		}
		if e.Cause != cause || slices.ContainsFunc(before.Entries, known) {
			continue
		}
		lines := []string{fmt.Sprintf("to undo this, run `%s` before %s", command, e.LastUntil.Format(time.RFC3339))}
		if e.Partial {
			lines = append(lines, "warning: some of the records could not be uploaded, and cannot be restored")
		}
		if e.Uploading {
			lines = append(lines, "its records are still being uploaded: see `strandline trash list`")
		}
		if before.RestoreRefusal != "" { // a deleted topic has none
			lines = append(lines, erasureWarning+before.RestoreRefusal)
		}
		if after.DiskLow {
			lines = append(lines, diskLowWarning)
		}
		return lines
	}
	if before.UndoMs != nil && *before.UndoMs > 0 && cause != "trim" {
		return []string{"there were no records to put into the trash"}
	}
	return []string{"nothing went to the trash, so this cannot be undone"}
}
