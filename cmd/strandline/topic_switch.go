package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

type switchFlags struct {
	adminFlags
	client.Switch
	wait, status, abort, force bool
	partition                  int32
	reseal                     int64
	drain                      time.Duration
}

func topicSwitchCommand() *cobra.Command {
	var f switchFlags
	cmd := &cobra.Command{
		Use:   "switch TOPIC...",
		Short: "Switch live topics to object-first storage, which writes records to the bucket first",
		Long: `Ends the classic (disk-first) log of each partition at an offset called the seal, and
writes later records to the write-ahead log in the bucket. Offsets continue without a
gap, and clients keep running. A topic cannot be switched back. Of several topics, all
are checked before the first one begins.

A partition passes through three phases:
  pending   produce requests are held while the seal offset is determined
  phase-1   new records go to the bucket; the records below the seal are being uploaded
  phase-2   every acknowledged record is in the bucket, and the disk is only a cache

If transactions are writing to the topic, the switch keeps new ones out for a limited
time (the drain) and waits for the others. It keeps trying until they have ended.

--status shows the cause and the remedy if a partition is stuck. --reseal and
--force-phase2 are for a partition whose records below the seal were lost in phase 1.

After --force-phase2, consumers skip the classic offsets that neither the bucket nor this
node has. --reseal discards the classic records from its offset on, assigns those offsets
again and lowers higher committed offsets, so stop the consumers first. Both abort, in
that partition, a transaction whose marker they give up. With --dry-run, both only name
the offsets at stake.`,
		Example: "  strandline topic switch orders --dry-run\n  strandline topic switch orders payments --wait\n" +
			"  strandline topic switch orders --force-phase2 --partition 3",
		Args: func(c *cobra.Command, args []string) error { return exactly("TOPIC")(c, args[:min(len(args), 1)]) },
		RunE: f.run,
	}
	f.add(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&f.DryRun, "dry-run", false, "only check the switch, or show what an override would give up")
	flags.BoolVar(&f.wait, "wait", false, "show progress and wait until every partition has completed the switch (phase 2)")
	flags.BoolVar(&f.status, "status", false, "only show the progress of the switch for each partition")
	flags.BoolVar(&f.abort, "abort", false,
		"cancel a switch that is still waiting or pending; the partitions keep classic (disk-first) storage")
	flags.BoolVar(&f.AllowOfflineReplicas, "allow-offline-replicas", false, "switch even if some replicas are not in sync")
	flags.BoolVar(&f.AbortTransactions, "abort-transactions", false,
		"abort the transactions that outlast the drain instead of trying again; Flink loses their records")
	flags.DurationVar(&f.drain, "drain", 0,
		"how long each attempt delays new transactions to wait for open ones (default: transactions.switch_drain)")
	flags.Int64Var(&f.reseal, "reseal", 0, "lower the seal (the offset where the disk-first log ends) of --partition to this `offset`; possible only until the partition accepts a new record")
	flags.BoolVar(&f.force, "force-phase2", false, "complete the stuck switch of --partition to object-first storage; records that neither the bucket nor this node has are lost, which needs --accept-loss")
	flags.Int32Var(&f.partition, "partition", 0, "the partition for --reseal or --force-phase2")
	flags.BoolVar(&f.AcceptLoss, "accept-loss", false, "confirm that --reseal or --force-phase2 may permanently discard records")
	return cmd
}

// resolve checks the combination of flags and completes the request.
func (f *switchFlags) resolve(given func(flag string) bool) error {
	modes, override := 0, f.force || given("reseal")
	starts := f.DryRun && !override || f.AllowOfflineReplicas || f.AbortTransactions || given("drain")
	for _, on := range []bool{starts, f.status, f.abort, f.force, given("reseal")} {
		if on {
			modes++
		}
	}
	switch {
	case modes > 1:
		return errors.New("--status, --abort, --reseal and --force-phase2 cannot be combined with each other, " +
			"--allow-offline-replicas, --drain or --abort-transactions, nor the first two with --dry-run")
	case given("drain") && (f.drain < time.Millisecond || f.drain > time.Hour):
		return errors.New("--drain must be between 1ms and 1h")
	case f.wait && (f.DryRun || f.abort):
		return errors.New("--wait cannot be combined with --dry-run or --abort")
	case override && !given("partition"):
		return errors.New("--reseal and --force-phase2 override one partition's switch to object-first storage, so they need --partition")
	case !override && (given("partition") || f.AcceptLoss):
		return errors.New("--partition and --accept-loss apply only to --reseal and --force-phase2")
	case f.abort:
		f.Action = client.SwitchAbort
	case f.force:
		f.Action, f.Partition = client.SwitchForcePhase2, &f.partition
	case override:
		f.Action, f.Partition, f.Offset = client.SwitchReseal, &f.partition, &f.reseal
	default:
		f.Action, f.DrainMS = client.SwitchStart, f.drain.Milliseconds()
	}
	return nil
}

// topicSwitch is one topic of the command.
type topicSwitch struct {
	topic  string
	uses   string // says whether the command has switched it
	status client.SwitchStatus
	err    error
}

// run begins with all topics before it waits for any. A topic that fails does not stop the others.
func (f *switchFlags) run(c *cobra.Command, args []string) error {
	if err := f.resolve(c.Flags().Changed); err != nil {
		return usageError{err}
	}
	if err := f.checkSeveral(c.Context(), args); err != nil {
		return err
	}
	if f.DryRun && f.Partition != nil {
		return f.previewOverride(c, args[0])
	}
	var all []topicSwitch
	for i, topic := range args {
		if !slices.Contains(args[:i], topic) {
			all = append(all, f.begin(c, topic))
		}
	}
	var errs []error
	statuses := []client.SwitchStatus{}
	for _, t := range all {
		if t.err == nil && f.wait {
			if len(args) > 1 && !t.status.Done {
				human.Fprintf(c.ErrOrStderr(), "waiting for topic %s\n", t.topic)
			}
			t.status, t.err = awaitSwitch(c.Context(), f.client(), t.status, c.ErrOrStderr())
		}
		switch {
		case t.err != nil && len(args) > 1:
			errs = append(errs, fmt.Errorf("%s: %w", t.topic, t.err))
		case t.err != nil:
			return t.err
		case f.json:
			statuses = append(statuses, t.status)
		default:
			errs = append(errs, f.print(c.OutOrStdout(), t, len(args) > 1))
		}
	}
	if f.json && len(args) == 1 {
		return printJSON(c, statuses[0])
	}
	if f.json {
		errs = append(errs, printJSON(c, map[string]any{"topics": statuses}))
	}
	return errors.Join(errs...)
}

// checkSeveral fails unless each of several topics can be switched, because a switch cannot be undone.
func (f *switchFlags) checkSeveral(ctx context.Context, topics []string) error {
	switch {
	case len(topics) == 1:
		return nil
	case f.Partition != nil:
		return usageError{errors.New("--reseal and --force-phase2 take one topic")}
	case f.status || f.DryRun || f.Action != client.SwitchStart:
		return nil
	}
	var errs []error
	dryRun := f.Switch
	dryRun.DryRun = true
	for _, topic := range topics {
		_, err := f.client().Switch(ctx, topic, dryRun)
		if _, answered := errors.AsType[*client.Problem](err); err != nil && !answered {
			return err
		}
		errs = append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("no topic was switched: %w", err)
	}
	return nil
}

// begin makes the request for one topic, or reads its status.
func (f *switchFlags) begin(c *cobra.Command, topic string) topicSwitch {
	t := topicSwitch{topic: topic, uses: "now uses"}
	if f.status && !f.wait {
		t.uses = "uses"
	} else if !f.status && !f.json && f.Action == client.SwitchStart {
		// The next request reports any error.
		if before, err := f.client().SwitchStatus(c.Context(), topic); err == nil && before.Done {
			t.uses = "already uses"
		} else {
			f.warnOfTransactions(c, topic)
		}
	}
	if f.status {
		t.status, t.err = f.client().SwitchStatus(c.Context(), topic)
	} else {
		t.status, t.err = f.request(c, topic)
	}
	return t
}

func (f *switchFlags) print(out io.Writer, t topicSwitch, heading bool) error {
	topic, st, uses := t.topic, t.status, t.uses
	if heading {
		human.Fprintf(out, "%s:\n", topic)
	}
	err := printSwitch(out, st)
	for _, r := range st.Discarded {
		if f.force {
			human.Fprintf(out, "gave up offsets [%d,%d), except for the records that a replica has: keep the disks "+
				"until those are uploaded\n", r.Start, r.End)
		} else {
			human.Fprintf(out, "permanently discarded offsets [%d,%d)\n", r.Start, r.End)
		}
	}
	switch {
	case st.Done:
		human.Fprintf(out, "topic %s %s object-first storage\n", topic, uses)
	case f.DryRun:
		human.Fprintf(out, "dry run: topic %s can be switched to object-first storage; nothing was changed\n", topic)
	case f.abort:
		fmt.Fprintln(out, "canceled the switch; the waiting or pending partitions use classic (disk-first) storage")
	case !f.status:
		human.Fprintf(out, "the switch continues in the background; follow it with: strandline topic switch %s --status --wait\n", topic)
	}
	return err
}

// request repeats a switch that open transactions prevent, which the cluster does by itself only from format
// level 3. New transactions can begin during the pauses, whose length varies so that the attempts do not keep
// missing a periodic commit.
func (f *switchFlags) request(c *cobra.Command, topic string) (client.SwitchStatus, error) {
	for {
		began := time.Now()
		st, err := f.client().Switch(c.Context(), topic, f.Switch)
		problem, ok := errors.AsType[*client.Problem](err)
		if !ok || problem.Kind != tiers.ConcurrentTransactions.String() {
			return st, err
		}
		drain := max(time.Since(began), 200*time.Millisecond)
		delay := drain/2 + rand.N(drain)
		human.Fprintf(c.ErrOrStderr(), "%s; the next attempt is in %s\n", problem.Detail, delay.Round(100*time.Millisecond))
		if !pause.For(c.Context(), delay) {
			return st, fmt.Errorf("the switch has not begun: %w", err)
		}
	}
}

// warnOfTransactions names the open transactions that a switch would wait for.
func (f *switchFlags) warnOfTransactions(c *cobra.Command, topic string) {
	all, _ := f.client().Transactions(c.Context(), false) // the switch reports a node that is unavailable
	effect := "the switch waits until it has ended"
	if f.AbortTransactions {
		effect = "unless it ends within the drain, the switch aborts it and fences its producer"
	}
	for _, t := range all {
		if slices.ContainsFunc(t.Partitions, func(p string) bool { return p[:max(0, strings.LastIndex(p, "-"))] == topic }) {
			human.Fprintf(c.ErrOrStderr(), "warning: the transaction of %s has been open since %s; %s\n",
				t.ID, startedAt(t), effect)
		}
	}
}

// awaitSwitch waits until the switch is done.
func awaitSwitch(
	ctx context.Context, a *client.Client, st client.SwitchStatus, progress io.Writer,
) (client.SwitchStatus, error) {
	var deleted error
	var waiting string
	attempts := -1
	err := await(ctx, progress, operation{
		name: "the switch", resume: "strandline topic switch " + st.Topic + " --status --wait",
		refresh: func(ctx context.Context) error {
			now, err := a.SwitchStatus(ctx, st.Topic)
			if err == nil {
				now.Discarded = st.Discarded // only the response to the override has them
				st = now
			} else if p, ok := errors.AsType[*client.Problem](err); ok && p.Kind == tiers.UnknownTopicOrPartition.String() {
				deleted = err
			}
			return err
		},
		check: func() (bool, string, error) {
			switch {
			case st.Done || deleted != nil:
				return true, "", deleted
			case st.Waiting == nil:
				text, err := switchProgress(st)
				return false, text, err
			case st.Waiting.Attempts != attempts: // the transactions can change much more often
				waiting, attempts = waitingText(st.Waiting), st.Waiting.Attempts
			}
			return false, waiting, nil
		},
	})
	return st, err
}

// switchProgress describes a switch that has begun, or fails if it has not.
func switchProgress(st client.SwitchStatus) (string, error) {
	phases, left, stuck := map[string]int{}, int64(0), ""
	for _, p := range st.Partitions {
		phases[p.Phase]++
		if p.RemoteEnd >= 0 {
			left += max(0, p.Seal-p.RemoteEnd)
		}
		if p.Remedy != "" && stuck == "" {
			stuck = stuckText(p)
		}
	}
	if n := phases[seal.Classic.String()]; n > 0 {
		return "", fmt.Errorf("topic %s still uses classic (disk-first) storage for %s: "+
			"the switch to object-first storage was aborted or never started", st.Topic, human.Count(n, "partition"))
	}
	pending, phase1 := phases[seal.Pending.String()], phases[seal.Phase1.String()]
	return fmt.Sprintf("switching partitions: %d pending, %d uploading older records (phase 1, %s left), %d done\n%s",
		pending, phase1, human.Count(left, "offset"), len(st.Partitions)-pending-phase1, stuck), nil
}

// waitingText describes a switch that has not begun, with the oldest transactions in its way.
func waitingText(w *client.SwitchWaiting) string {
	const shown = 5
	var b strings.Builder
	human.Fprintf(&b, "the switch has not begun after %s: %s\n", human.Count(w.Attempts, "attempt"), w.Cause)
	for _, t := range w.Transactions[:min(len(w.Transactions), shown)] {
		human.Fprintf(&b, "  waiting for the transaction of %s, %s since %s\n",
			t.ID, t.State, timeText(t.StartedAt.UnixMilli()))
	}
	if more := len(w.Transactions) - shown; more > 0 {
		fmt.Fprintf(&b, "  and for %d more: see `strandline transaction list`\n", more)
	}
	human.Fprintf(&b, "  remedy: %s\n", w.Remedy)
	return b.String()
}

func stuckText(p client.SwitchPartition) string {
	return fmt.Sprintf("partition %d is stuck: %s\n  remedy: %s\n", p.Partition, human.Escape(p.Cause), p.Remedy)
}

func printSwitch(w io.Writer, st client.SwitchStatus) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "PARTITION\tPHASE\tSEAL\tRECORDED EPOCH\tLOG START\tREMOTE END\tWAL START\tLOG END")
	for _, p := range st.Partitions {
		human.Fprintf(tw, "%d\t%s", p.Partition, p.Phase)
		for _, n := range []int64{p.Seal, int64(p.RecordedEpoch), p.LogStart, p.RemoteEnd, p.WALStart, p.LogEnd} {
			cell := "-"
			if n >= 0 {
				cell = strconv.FormatInt(n, 10)
			}
			fmt.Fprint(tw, "\t", cell)
		}
		fmt.Fprintln(tw)
	}
	err := tw.Flush()
	if st.Waiting != nil {
		fmt.Fprint(w, waitingText(st.Waiting))
	}
	for _, p := range st.Partitions {
		if p.Remedy != "" {
			fmt.Fprint(w, stuckText(p))
		}
	}
	return err
}
