package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// trimFlags holds the flags of topic trim.
type trimFlags struct {
	to, before string
	history    int32
	allowNewer bool
	freeSpace  bool
	acceptLoss bool
}

const freeSpaceUsage = "for a full bucket: delete the objects at once and for good, with the earlier trash, " +
	"even if the bucket cannot record the deletion first"

const acceptUndoLossUsage = "continue although an open transaction or replication keeps records out of the trash"

// warnOfUndoObstacle prints the obstacle that a dry run has found in a partition, if any.
func warnOfUndoObstacle(c *cobra.Command, topic string, partition int32, obstacle string) {
	if obstacle != "" {
		human.Fprintf(c.ErrOrStderr(), "warning: %s/%d could not be fully restored, because %s; "+
			"while that lasts, --yes also needs --accept-loss\n", topic, partition, obstacle)
	}
}

// warnOfTrashGap prints what a dry run expects the trash to lack. It also precedes a confirmed removal, which the gap
// does not stop.
func warnOfTrashGap(c *cobra.Command, topic string, partition int32, gap client.TrashGap) {
	if gap.Start < gap.End {
		human.Fprintf(c.ErrOrStderr(), "warning: the trash may lack offsets [%d,%d) of %s/%d, because they are not "+
			"uploaded and %s\n", gap.Start, gap.End, topic, partition, gap.Cause)
	}
}

const trashUnknownText = "the preview is incomplete, because a node runs an earlier release, " +
	"which does not report what the trash would lack"

// freedText describes the result of --free-space.
func freedText(f client.Freed) string {
	text := "freed " + humanBytes(f.Bytes) + " in the bucket"
	if f.Spared > 0 {
		text += "\nA running restore still needs " + humanBytes(f.Spared) + ". Deleting its new topic cancels it."
	}
	if !f.Recorded {
		text += "\nThe bucket has not recorded the deletion yet, and the node keeps trying. " +
			"Until then, a rebuild would report these records as missing."
	}
	return text
}

func topicTrimCommand() *cobra.Command {
	var a adminFlags
	var f trimFlags
	cmd := &cobra.Command{
		Use:   "trim TOPIC/PARTITION | TOPIC",
		Short: "Delete the oldest records on disk and in the bucket",
		Long: `Deletes the records below an offset, on disk and in the bucket. The new log start offset is
written to the bucket first, so a rebuild does not bring them back. Without --yes, this is
a dry run, which warns if "strandline topic restore" could not undo the trim.

--before TIME trims to the first record at or after TIME. Later records with older
timestamps are kept. Combined with --to, --before is a safety check: deleting a record at
or after TIME then requires --allow-newer.

"strandline topic purge" restarts offsets at 0 and increments the partition's HISTORY
number. Pass the dry run's HISTORY as --history to make the trim fail if the partition
has been purged since.

TIME is 2026-05-04T03:02:01Z (RFC 3339), 2026-05-04 (UTC), Unix milliseconds, or an age
such as 30d, 12h or 90m.`,
		Example: "  strandline topic trim orders/0 --to 1000\n" +
			"  strandline topic trim orders/0 --to 1000 --yes\n" +
			"  strandline topic trim orders --before 2026-05-04 --yes\n" +
			"  strandline topic trim orders --before 30d --yes\n" +
			"  strandline topic trim orders --to latest --yes",
		Args: exactly("TOPIC/PARTITION or TOPIC"),
		RunE: func(c *cobra.Command, args []string) error { return trim(c, &a, f, args[0]) },
	}
	a.add(cmd)
	cmd.Flags().StringVar(&f.to, "to", "", "first offset to keep, or latest for the high watermark")
	cmd.Flags().StringVar(&f.before, "before", "", "delete only records older than this time")
	cmd.Flags().Int32Var(&f.history, "history", 0, "number from the HISTORY column of a dry run, which each purge increments; fail if the partition was purged since (0: no check)")
	addConsentFlags(cmd, "confirm the deletion")
	cmd.Flags().BoolVar(&f.allowNewer, "allow-newer", false, "allow --to to delete records whose timestamp is at or after the --before time")
	cmd.Flags().BoolVar(&f.freeSpace, "free-space", false, freeSpaceUsage)
	cmd.Flags().BoolVar(&f.acceptLoss, "accept-loss", false, acceptUndoLossUsage)
	return cmd
}

// trim plans every partition before it trims the first one.
func trim(c *cobra.Command, a *adminFlags, f trimFlags, what string) error {
	req, err := f.request()
	if err != nil {
		return err
	}
	topic, partitions, err := partitionsOf(c, a, what)
	if err != nil {
		return err
	}
	if len(partitions) > 1 && req.To != nil && *req.To != client.Latest {
		return usageError{fmt.Errorf("%s has %d partitions, and an offset applies to only one: specify a partition, such as %s/0", topic, len(partitions), topic)}
	}
	if len(partitions) > 1 && f.history != 0 {
		return usageError{fmt.Errorf("%s has %d partitions, and --history (a partition's expected purge counter) applies to only one: specify a partition, such as %s/0", topic, len(partitions), topic)}
	}
	plans := []client.Trimmed{}
	req.DryRun = true
	for _, p := range partitions {
		t, err := a.client().Trim(c.Context(), topic, p, req)
		if err != nil {
			return nothingDeleted(err)
		}
		warnOfTrashGap(c, topic, p, t.TrashGap)
		plans = append(plans, t)
	}
	if !f.freeSpace && slices.ContainsFunc(plans, func(t client.Trimmed) bool { return t.TrashUnknown }) {
		fmt.Fprintln(c.ErrOrStderr(), "warning:", trashUnknownText)
	}
	if confirmed(c) {
		if err := f.rejectNewer(plans); err != nil {
			return err
		}
		req.DryRun, req.Confirm = false, true
		explainUndo := watchTrash(c, a, topic, "trim")
		for i, t := range plans {
			req.To, req.HistoryGen = new(client.Position(t.Offset)), t.HistoryGen // exclude records written since the dry run
			if plans[i], err = trimAsPlanned(c, a, topic, t, req); err != nil {
				err = fmt.Errorf("%s/%d: %w", topic, t.Partition, err)
				return errors.Join(printTrimmed(c.OutOrStdout(), plans[:i]), err)
			}
		}
		if anyTrimmed(plans) {
			defer explainUndo()
		}
	} else {
		for _, t := range plans {
			warnOfUndoObstacle(c, topic, t.Partition, t.UndoObstacle)
		}
		defer warnIfPermanent(c, a, topic, f.freeSpace)
	}
	if a.json {
		return printJSON(c, plans)
	}
	if err := printTrimmed(c.OutOrStdout(), plans); err != nil {
		return err
	}
	fmt.Fprintln(c.OutOrStdout(), "The columns from OFFSETS to NEWEST RECORD describe the records that the trim deletes.")
	_, err = fmt.Fprintln(c.OutOrStdout(), f.summary(plans, confirmed(c)))
	return err
}

// trimAsPlanned deletes only once it has printed all that the trash will lack, if the leader can tell. A gap that the
// plan did not foresee does not stop it, because a trim must free a disk that has just filled.
func trimAsPlanned(
	c *cobra.Command, a *adminFlags, topic string, plan client.Trimmed, req client.Trim,
) (client.Trimmed, error) {
	const attempts = 3
	if !plan.TrashUnknown && !req.FreeSpace && !req.AcceptLoss {
		req.AcceptGap = &plan.TrashGap
	}
	uncertain := false // an earlier attempt may have trimmed
	for attempt := 1; ; attempt++ {
		done, err := a.client().Trim(c.Context(), topic, plan.Partition, req)
		p, answered := errors.AsType[*client.Problem](err)
		switch {
		case err == nil && uncertain && done.Offsets == 0: // that attempt has deleted the planned records
			plan.Done = true
			return plan, nil
		case err == nil:
			return done, nil
		case answered && req.AcceptGap != nil && lacksAcceptGap(p):
			fmt.Fprintln(c.ErrOrStderr(), "warning:", trashUnknownText)
			req.AcceptGap = nil
		case answered && p.TrashGap != (client.TrashGap{}) && attempt < attempts:
			warnOfTrashGap(c, topic, plan.Partition, p.TrashGap)
			req.AcceptGap = &p.TrashGap
		default:
			return done, trimFailure(err, uncertain)
		}
		uncertain = uncertain || p.Outcome == client.OutcomeUnknown
	}
}

// lacksAcceptGap reports whether a node of release 0.6.0 or earlier has become the leader since the dry run.
func lacksAcceptGap(p *client.Problem) bool {
	return p.Status == http.StatusBadRequest && strings.Contains(p.Detail, `unknown field "accept_gap"`)
}

func anyTrimmed(plans []client.Trimmed) bool {
	return slices.ContainsFunc(plans, func(t client.Trimmed) bool { return t.Offsets > 0 })
}

// nothingDeleted adds the outcome to the error of a dry run. The refusals of a legal hold and of another history
// already state it.
func nothingDeleted(err error) error {
	p, answered := errors.AsType[*client.Problem](err)
	if answered && (p.Kind == tiers.PolicyViolation.String() || p.Kind == tiers.Conflict.String()) {
		return err
	}
	return fmt.Errorf("nothing was deleted: %w", err)
}

// trimFailure adds the outcome to the error of a confirmed trim if no node has reported one. Then only a refusal is
// known to have changed nothing. If an earlier attempt is uncertain, so is the whole trim.
func trimFailure(err error, uncertain bool) error {
	p, answered := errors.AsType[*client.Problem](err)
	switch {
	case answered && p.Outcome == client.OutcomeUnknown:
		return err
	case uncertain:
		return fmt.Errorf("%w; that was the last of several attempts; %w", err, broker.ErrTrimUnknown)
	case answered && (p.Outcome != "" || p.Status < http.StatusInternalServerError):
		return err
	}
	return fmt.Errorf("%w; %w", err, broker.ErrTrimUnknown)
}

// summary returns the last line of the output.
func (f trimFlags) summary(plans []client.Trimmed, applied bool) string {
	switch {
	case !applied:
		return f.advice(plans)
	case f.freeSpace:
		var total client.Freed
		for _, t := range plans {
			if t.Freed != nil { // the bucket records changes in order, so the last result covers all
				total.Bytes += t.Freed.Bytes
				total.Spared += t.Freed.Spared
				total.Recorded = t.Freed.Recorded
			}
		}
		return freedText(total)
	case anyTrimmed(plans):
		return "deleted the records below the new log start offset"
	}
	return "nothing was deleted: the log already starts at or after the requested offset or time"
}

func (f trimFlags) request() (client.Trim, error) {
	out := client.Trim{AllowNewer: f.allowNewer, HistoryGen: f.history, FreeSpace: f.freeSpace, AcceptLoss: f.acceptLoss}
	if f.to == "" && f.before == "" {
		return out, usageError{errors.New("specify --to OFFSET, --to latest or --before TIME")}
	}
	switch n, err := human.Int(f.to); {
	case f.to == "":
	case keyword(f.to) == "latest":
		out.To = new(client.Latest)
	case err != nil || n < 0:
		return out, usageError{fmt.Errorf("--to %s: give an offset or latest", f.to)}
	default:
		out.To = new(client.Position(n))
	}
	if f.before != "" {
		at, err := parseInstant("--before", f.before)
		if err != nil {
			return out, err
		}
		out.Before = &at
	}
	return out, nil
}

// parseInstant parses a time, Unix milliseconds, or an age relative to this machine's clock.
func parseInstant(flag, s string) (client.Instant, error) {
	if ms, err := human.Int(s); err == nil && ms >= 0 {
		return client.Instant(ms), nil
	}
	at, err := human.Time(s)
	if age, _ := human.Duration(s); age > 0 {
		at, err = time.Now().Add(-age), nil
	}
	if err == nil && at.UnixMilli() < 0 {
		err = fmt.Errorf("%q is before 1970", s)
	}
	if err != nil {
		return 0, usageError{fmt.Errorf("%s %w; milliseconds since 1970 and ages such as 30d also work", flag, err)}
	}
	return client.Instant(at.UnixMilli()), nil
}

// rejectNewer checks all partitions first, so that a topic is not partly trimmed.
func (f trimFlags) rejectNewer(plans []client.Trimmed) error {
	if f.allowNewer {
		return nil
	}
	var where []string
	for _, t := range plans {
		if t.Newer {
			where = append(where, fmt.Sprintf("%s/%d up to %s", t.Topic, t.Partition, timeText(t.Newest)))
		}
	}
	if len(where) == 0 {
		return nil
	}
	return usageError{fmt.Errorf("nothing was deleted: the range has records at or after %s (%s): pass --allow-newer to delete them", f.before, strings.Join(where, ", "))}
}

func (f trimFlags) advice(plans []client.Trimmed) string {
	for _, t := range plans {
		if t.Newer && !f.allowNewer {
			return "dry run: nothing was deleted; the range has records at or after " + f.before + ", so pass both --yes and --allow-newer to apply"
		}
	}
	return "dry run: nothing was deleted; pass --yes to apply, without --dry-run"
}

// partitionsOf resolves TOPIC/PARTITION to one partition, or TOPIC to all its partitions.
func partitionsOf(c *cobra.Command, a *adminFlags, what string) (string, []int32, error) {
	if strings.Contains(what, "/") {
		topic, p, err := parsePartition(what)
		return topic, []int32{p}, err
	}
	t, err := a.client().Topic(c.Context(), what)
	if err != nil {
		return "", nil, err
	}
	var out []int32
	for _, p := range t.Detail {
		out = append(out, p.Index)
	}
	return t.Name, out, nil
}

func printTrimmed(w io.Writer, ts []client.Trimmed) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "PARTITION\tHISTORY\tLOG START\tNEW LOG START\tOFFSETS\tSEGMENTS\tON DISK\tIN BUCKET\tNEWEST RECORD")
	for _, t := range ts {
		human.Fprintf(tw, "%s/%d\t%d\t%d\t%d\t%d\t%d\t%s\t%s\t%s\n", t.Topic, t.Partition, t.HistoryGen, t.LogStart, t.Offset, t.Offsets, t.Segments,
			humanBytes(t.LocalBytes), humanBytes(t.RemoteBytes), timeText(t.Newest))
	}
	return tw.Flush()
}

// timeText formats a timestamp in UTC, or as "-" if it is negative.
func timeText(ms int64) string {
	if ms < 0 {
		return "-"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05.000")
}

func topicRetainCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "retain TOPIC/PARTITION | TOPIC",
		Short: "Apply retention now instead of waiting for the next retention_check_interval",
		Long: `Applies the topic's retention settings and waits until expired segments are deleted. Their
objects stay in the bucket for file.delete.delay.ms. An expired active segment is rolled,
and uploaded first if the topic is tiered.`,
		Example: "  strandline topic retain orders\n  strandline topic retain orders/0",
		Args:    exactly("TOPIC/PARTITION or TOPIC"),
		RunE: func(c *cobra.Command, args []string) error {
			topic, partitions, err := partitionsOf(c, &a, args[0])
			if err != nil {
				return err
			}
			if isDryRun(c) {
				return previewPass(c, &a, args[0], plugins.Retention)
			}
			var done []int32
			var errs []error
			for _, p := range partitions { // a failed partition does not block the others
				if err := a.client().Retain(c.Context(), topic, p, true); err != nil {
					errs = append(errs, fmt.Errorf("%s/%d: %w", topic, p, err))
					continue
				}
				done = append(done, p)
			}
			if len(done) == 0 || c.Context().Err() != nil {
				return errors.Join(errs...)
			}
			if t, err := a.client().Topic(c.Context(), topic); err == nil && t.DeletionSuspended != "" {
				fmt.Fprintln(c.ErrOrStderr(), "warning: nothing expires until you run `strandline topic resume-deletion`")
			}
			if a.json {
				return errors.Join(printJSON(c, map[string]any{"topic": topic, "partitions": done}), errors.Join(errs...))
			}
			_, err = human.Fprintf(c.OutOrStdout(), "applied retention to topic %s, partitions %v\n", topic, done)
			return errors.Join(err, errors.Join(errs...))
		},
	}
	a.add(cmd)
	addDryRun(cmd)
	return cmd
}
