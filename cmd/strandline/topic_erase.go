package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

type eraseFlags struct {
	adminFlags
	file, prefix, encoding    string
	dryRun, wait, yes, status bool
}

func topicEraseCommand() *cobra.Command {
	var f eraseFlags
	cmd := &cobra.Command{
		Use:   "erase TOPIC (--keys-file FILE | --key-prefix PREFIX | --status)",
		Short: "Remove the records of some keys from every tier",
		Long: `Removes the matching records that the topic has now, and nothing else. The topic need not
be compacted. Offsets do not change, later records of the same keys stay, and erased
records cannot be restored.

Without --yes, the command counts the records first and asks on a terminal. The work
continues in the background, also after a crash. With --wait, the command succeeds only
when no disk, cache or object of any node holds the records, and fails if something such
as an offline node prevents that. Progress goes to standard error.`,
		Example: "  strandline topic erase events --key-prefix customer-42/ --dry-run\n" +
			"  strandline topic erase events --keys-file customers.txt --yes --wait\n" +
			"  strandline topic erase events --status --wait",
		Args: exactly("TOPIC"),
		RunE: func(c *cobra.Command, args []string) error { return f.run(c, args[0]) },
	}
	f.add(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.file, "keys-file", "", "file with one key per line, or - for standard input")
	flags.StringVar(&f.prefix, "key-prefix", "", "erase the keys that begin with this prefix")
	addKeyEncoding(cmd, &f.encoding)
	flags.BoolVar(&f.dryRun, "dry-run", false, "only count the matching records")
	flags.BoolVar(&f.wait, "wait", false, "wait until every copy is gone")
	flags.BoolVar(&f.yes, "yes", false, "erase without counting and asking first")
	flags.BoolVar(&f.status, "status", false, "show the topic's erase requests instead of making one")
	return cmd
}

func (f *eraseFlags) run(c *cobra.Command, topic string) error {
	modes := []bool{f.file != "", c.Flags().Changed("key-prefix"), f.status}
	given := slices.DeleteFunc(modes, func(set bool) bool { return !set })
	switch {
	case len(given) != 1:
		return usageError{errors.New("pass exactly one of --keys-file, --key-prefix and --status")}
	case f.dryRun && (f.wait || f.status):
		return usageError{errors.New("--dry-run cannot be combined with --wait or --status")}
	case f.status:
		return f.showStatus(c, topic)
	}
	submit := f.submitter(c, topic)
	if f.dryRun || !f.yes {
		stop := showProgress(c.Context(), c.ErrOrStderr(), func(context.Context) string { return "counting records" })
		count, err := submit(true)
		if stop(); err != nil {
			return err
		}
		if f.dryRun {
			return f.print(c, count)
		}
		printErase(c.ErrOrStderr(), count)
		if f.file == "-" || !interactive(c) {
			return usageError{errors.New("nothing was erased: pass --yes to confirm")}
		}
		if err := confirm(c); err != nil {
			return err
		}
	}
	request, err := submit(false)
	if err != nil {
		return err
	}
	if f.wait {
		request, err = awaitErase(c.Context(), f.client(), request, c.ErrOrStderr(), 0)
	}
	return errors.Join(f.print(c, request), err)
}

// submitter returns a function that sends the keys. If a question follows the count, it sends the same
// keys twice, even if the file is a pipe or changes meanwhile.
func (f *eraseFlags) submitter(c *cobra.Command, topic string) func(dryRun bool) (client.Erase, error) {
	sent := bytes.NewBufferString(f.prefix)
	return func(dryRun bool) (client.Erase, error) {
		var keys io.Reader = bytes.NewReader(sent.Bytes())
		if f.file != "" && sent.Len() == 0 {
			file, err := openKeyFile(c, f.file)
			if err != nil {
				return client.Erase{}, err
			}
			defer func() { _ = file.Close() }() // it was only read
			if keys = file; !f.dryRun && !f.yes {
				keys = io.TeeReader(file, sent)
			}
		}
		o := client.EraseOptions{Prefix: f.file == "", Encoding: f.encoding, DryRun: dryRun}
		return f.client().StartErase(c.Context(), topic, keys, o)
	}
}

func (f *eraseFlags) print(c *cobra.Command, e client.Erase) error {
	if f.json {
		return printJSON(c, e)
	}
	printErase(c.OutOrStdout(), e)
	return nil
}

// staleObstacle is how long a request can still report an obstacle that the operator has removed.
const staleObstacle = 15 * time.Second

func (f *eraseFlags) showStatus(c *cobra.Command, topic string) error {
	all, err := f.client().Erases(c.Context(), topic)
	if err != nil {
		return err
	}
	for i := range all {
		// An earlier request that was abandoned may have been submitted again.
		if f.wait && (!all[i].Ended() || i == len(all)-1) && err == nil {
			all[i], err = awaitErase(c.Context(), f.client(), all[i], c.ErrOrStderr(), staleObstacle)
		}
	}
	if f.json {
		return errors.Join(printJSON(c, client.Erases{Requests: all}), err)
	}
	if len(all) == 0 {
		human.Fprintf(c.OutOrStdout(), "topic %s has no erase requests\n", topic)
	}
	for _, e := range all {
		printErase(c.OutOrStdout(), e)
	}
	return err
}

// awaitErase polls until a request has ended, or is blocked after the given time. It outlasts a
// restart of the node.
func awaitErase(
	ctx context.Context, node *client.Client, e client.Erase, progress io.Writer, patience time.Duration,
) (client.Erase, error) {
	const unreachable = time.Minute
	began, reached, shownAt, shown := time.Now(), time.Now(), time.Now(), ""
	for delay := 20 * time.Millisecond; !e.Ended(); delay = min(2*delay, time.Second) {
		if len(e.Blocked) > 0 && time.Since(began) >= patience {
			return e, fmt.Errorf("the erase is incomplete: %s; it continues once that is resolved, and "+
				"`strandline topic erase %s --status --wait` waits for it", strings.Join(e.Blocked, "; "), e.Topic)
		}
		if err := pause(ctx, delay); err != nil {
			return e, fmt.Errorf("stopped waiting; the erase continues in the background: %w", err)
		}
		all, err := node.Erases(ctx, e.Topic)
		if i := slices.IndexFunc(all, func(o client.Erase) bool { return o.ID == e.ID }); i >= 0 {
			e, reached = all[i], time.Now()
		} else if time.Since(reached) > unreachable {
			return e, errors.Join(fmt.Errorf("the state of erase request %s is unknown", e.ID), err)
		}
		if text := eraseProgress(e); text != shown && time.Since(shownAt) >= progressInterval && !e.Ended() {
			human.Fprintf(progress, "%s\n", text)
			shown, shownAt = text, time.Now()
		}
	}
	if e.State != client.EraseComplete {
		return e, fmt.Errorf("the erase was abandoned: %s", strings.Join(e.Blocked, "; "))
	}
	return e, nil
}

func eraseProgress(e client.Erase) string {
	done := slices.DeleteFunc(slices.Clone(e.Partitions), func(p client.ErasePartition) bool { return !p.Rewritten })
	text := fmt.Sprintf("%s: %d of %s rewritten, %s removed",
		e.State, len(done), human.Count(len(e.Partitions), "partition"), erasedText(e))
	if len(e.Waiting) > 0 {
		text += "; " + e.Waiting[0]
	}
	return text
}

func erasedText(e client.Erase) string {
	if e.Interrupted {
		return "at least " + human.Count(e.Records, "record")
	}
	return human.Count(e.Records, "record")
}

func printErase(w io.Writer, e client.Erase) {
	what := human.Count(e.Keys, "key")
	if e.Prefix {
		what = "a key prefix"
	}
	switch e.State {
	case client.EraseDryRun:
		human.Fprintf(w, "dry run: erasing %s would remove %s from %s\n", what, erasedText(e), e.Topic)
	case client.EraseComplete:
		human.Fprintf(w, "request %s for %s is complete: erased %s from %s\n", e.ID, what, erasedText(e), e.Topic)
	default:
		human.Fprintf(w, "request %s for %s is %s\n", e.ID, what, eraseProgress(e))
	}
	for _, p := range e.Partitions {
		if p.Records > 0 && len(e.Partitions) > 1 {
			human.Fprintf(w, "  %s/%d: %s\n", e.Topic, p.Partition, human.Count(p.Records, "record"))
		}
	}
	for _, reason := range e.Blocked {
		human.Fprintf(w, "  obstacle: %s\n", reason)
	}
	for _, place := range e.Remaining {
		human.Fprintf(w, "  not removed: %s\n", place)
	}
	if !e.Ended() && e.State != client.EraseDryRun && len(e.Blocked) == 0 {
		human.Fprintf(w, "  follow it with `strandline topic erase %s --status --wait`\n", e.Topic)
	}
}
