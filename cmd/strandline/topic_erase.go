package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

type eraseFlags struct {
	adminFlags
	receiptFlags
	files, prefixes           []string
	settle                    string
	format                    keyFileFlags
	dryRun, wait, yes, status bool
	listUnmatched, skipCount  bool
}

func topicEraseCommand() *cobra.Command {
	var f eraseFlags
	cmd := &cobra.Command{
		Use: "erase [TOPIC[:key[=FORMAT]|:field=PATH|:header=NAME]]... " +
			"((--keys-file FILE | --key-prefix PREFIX)... | --status | --settle ID)",
		Short: "Remove the records of some keys or customers from every tier",
		Long: `Removes the matching records that the topic has now, and nothing else. The topic need not
be compacted. Offsets do not change, later records of the same keys stay, and erased
records cannot be restored.

The list is compared with each record's key, or else with --field or --header. A suffix
such as orders:field=customer.id or users:key decides that for one topic or --topic-prefix.
Such a request, like any for several topics, has one receipt. --status without a topic
lists the receipts, also after the command was interrupted. A topic's name takes precedence
over a prefix, and a longer prefix over a shorter one. A prefix cannot begin with "_".

TOPIC:key=FORMAT decodes the key: int, long, uuid, json[:PATH] or schema[:PATH], a Kafka
Streams framing (window, window-store, session or outer-join), or both, as in window+long.
A framing needs its exact layout, with timestamps from 1972 to 2109.

The node also searches the records that would stay. If it finds listed identifiers there,
the request is incomplete until you name or --dismiss each place. --literal skips the search.
--dismiss TOPIC or 'PREFIX*' accepts all findings there. A dry run exits with 1 for near
matches and for compared keys in another format. For other findings it exits with 0, even
if the request would be incomplete.

Each line of a file is a key exactly as written, unless --column reads it as CSV. The
command first reads the topic to count the keys that have no record. If such a line would
match without its quotes or further columns, the command erases the other keys and fails.
--column NAME ignores case, and up to 20 lines above the header row. A row with an empty key
or another number of columns is an error.

All files form one request, and each --key-prefix another, which reads the topic again.
--json then prints the array "requests". A request with a receipt takes either files or one
prefix, and a prefix is compared only with whole keys.

Without --yes, the command shows a dry run first and asks on a terminal. The work
continues in the background, also after a crash. With --wait, the command succeeds only
when no disk, cache or object of any node holds the records, and fails if something such
as an offline node prevents that. Progress goes to standard error.`,
		Example: "  strandline topic erase events --key-prefix customer-42/ --dry-run\n" +
			"  strandline topic erase events --keys-file customers.txt --yes --wait\n" +
			"  strandline topic erase events --keys-file export.csv --column customer_id --dry-run --list-unmatched\n" +
			"  strandline topic erase users:key --topic-prefix shop. --field customer.id --keys-file ids --receipt r.json\n" +
			"  strandline topic erase events --status --wait",
		Args: cobra.ArbitraryArgs,
		RunE: f.run,
	}
	f.add(cmd)
	f.receiptFlags.addTo(cmd)
	flags := cmd.Flags()
	flags.StringArrayVar(&f.files, "keys-file", nil,
		"file with one key per line, or - for standard input; can be given several times")
	flags.StringArrayVar(&f.prefixes, "key-prefix", nil,
		"erase the keys that begin with this prefix; can be given several times")
	f.format.add(cmd)
	flags.BoolVar(&f.listUnmatched, "list-unmatched", false, "list the line numbers of the keys that have no record")
	flags.BoolVar(&f.skipCount, "skip-count", false,
		"with --yes, start at once, without counting the keys that have no record or searching other places")
	flags.BoolVar(&f.dryRun, "dry-run", false, "only count the matching records")
	flags.BoolVar(&f.wait, "wait", false, "wait until every copy is gone")
	flags.BoolVar(&f.yes, "yes", false, "erase without asking first")
	flags.BoolVar(&f.status, "status", false,
		"show the topic's erase requests, or without a topic the receipts, instead of making a request")
	flags.StringVar(&f.settle, "settle", "",
		"ID of a request that a recovery has reverted: confirm that you have repeated it, or that its records may stay")
	return cmd
}

func (f *eraseFlags) validate(args []string) error {
	switch selects := len(f.files)+len(f.prefixes) > 0; {
	case selects == f.status:
		return errors.New("pass either --status, or at least one of --keys-file and --key-prefix")
	case f.dryRun && (f.wait || f.status):
		return errors.New("--dry-run cannot be combined with --wait, --receipt or --status")
	case selects && len(args)+len(f.topicPrefixes) == 0:
		return errors.New("TOPIC is missing: name at least one topic, or pass --topic-prefix")
	case f.request != "" && (selects || len(args) > 0):
		return errors.New("--request requires --status, and takes no topic")
	case f.status && (f.compares() || len(args) > 1):
		return errors.New("--status takes one topic, or none to show the requests for several topics")
	case f.status && f.receiptFile != "" && f.request == "":
		return errors.New("--status --receipt requires --request")
	case len(f.files) == 0 && (f.listUnmatched || f.format.column != ""):
		return errors.New("--list-unmatched and --column require --keys-file")
	case f.skipCount && (f.listUnmatched || f.dryRun || !f.yes):
		return errors.New("--skip-count requires --yes, and cannot be combined with --dry-run or --list-unmatched")
	}
	return nil
}

func (f *eraseFlags) run(c *cobra.Command, args []string) error {
	if f.settle != "" {
		return f.runSettle(c, args)
	}
	f.wait = f.wait || f.receiptFile != ""
	if err := f.validate(args); err != nil {
		return usageError{err}
	}
	release, err := f.reserveReceipt(f.request)
	if err != nil {
		return err
	}
	defer release()
	if f.status && len(args) == 0 {
		return f.showReceipts(c)
	}
	if f.status {
		return f.showStatus(c, args[0])
	}
	s, err := f.selection(c, args)
	if err != nil {
		return err
	}
	if !f.dryRun && !f.yes {
		if err := s.ask(c); err != nil {
			return err
		}
	}
	results, misread, err := s.submitAndCheck(c, f.dryRun)
	if len(results) == 0 {
		return err
	}
	for i := 0; i < len(results) && f.wait && err == nil; i++ {
		err = s.await(c, &results[i])
	}
	return errors.Join(s.print(c, results), err, misread)
}

func (f *eraseFlags) runSettle(c *cobra.Command, args []string) error {
	if len(args)+len(f.files)+len(f.prefixes) > 0 || f.status || f.dryRun || f.wait || f.compares() {
		return usageError{errors.New("--settle takes only the ID of a request: repeat the request with a separate command")}
	}
	if err := f.client().SettleErase(c.Context(), f.settle); err != nil {
		return err
	}
	human.Fprintf(c.ErrOrStderr(), "settled erase request %s\n", f.settle)
	return nil
}

// await waits for a request that the command has made, and updates r.
func (s *eraseSelection) await(c *cobra.Command, r *eraseResult) (err error) {
	if r.receipt == nil {
		unmatched := r.UnmatchedKeys // is not stored at format level 2
		r.Erase, err = awaitErase(c.Context(), s.client(), r.Erase, c.ErrOrStderr(), 0)
		r.UnmatchedKeys = unmatched
		return err
	}
	human.Fprintf(c.ErrOrStderr(), "request %s has started\n", r.ID)
	*r.receipt, err = awaitReceipt(c.Context(), s.client(), *r.receipt, c.ErrOrStderr(), 0)
	return errors.Join(err, s.writeReceipt(r.receipt))
}

// submitAndCheck returns the results of submit, and the error of checkKeys.
func (s *eraseSelection) submitAndCheck(c *cobra.Command, dryRun bool) (_ []eraseResult, misread, err error) {
	if dryRun || s.keys != nil && !s.skipCount {
		defer showProgress(c.Context(), c.ErrOrStderr(), func(context.Context) string { return "counting records" })()
	}
	results, err := s.submit(c.Context(), dryRun)
	if len(results) > 0 && s.keys != nil && !s.skipCount {
		s.warnIfNothingMatched(c, results[0].Erase)
		misread = errors.Join(s.checkKeys(c.Context(), results[0]), s.checkTextKeys(c.Context(), results[0]))
		if dryRun || !s.wait { // otherwise the request itself fails
			misread = errors.Join(misread, checkKeyFindings(results[0].topics()))
		}
		results[0].Matches = nil
	}
	return results, misread, err
}

// ask shows a dry run, and fails unless the user confirms it.
func (s *eraseSelection) ask(c *cobra.Command) error {
	results, misread, err := s.submitAndCheck(c, true)
	if err != nil {
		return err
	}
	s.printText(c.ErrOrStderr(), results)
	if misread != nil {
		human.Fprintf(c.ErrOrStderr(), "warning: %s\n", misread.Error())
	}
	return confirm(c, question{refusal: "nothing was erased", noInput: slices.Contains(s.files, "-")})
}

func (s *eraseSelection) print(c *cobra.Command, results []eraseResult) error {
	switch {
	case !s.json:
		s.printText(c.OutOrStdout(), results)
		return nil
	case results[0].receipt != nil:
		for _, t := range results[0].receipt.Topics {
			printWarnings(c.ErrOrStderr(), t, "")
		}
		return printJSON(c, struct {
			*client.EraseReceipt
			UnmatchedLines map[string][]int `json:"unmatched_lines,omitzero"`
		}{results[0].receipt, results[0].UnmatchedLines})
	case s.requests() == 1:
		return printJSON(c, results[0])
	}
	return printJSON(c, map[string]any{"requests": results})
}

func (s *eraseSelection) printText(to io.Writer, results []eraseResult) {
	w := bufio.NewWriter(to)
	for _, r := range results {
		if r.receipt != nil {
			printReceipt(w, *r.receipt)
		} else {
			printErase(w, r.Erase, r.subject)
		}
		if !r.Prefix && r.UnmatchedKeys == nil && !s.skipCount {
			human.Fprintf(w, "  %s\n", errUnmatchedUnknown.Error())
		}
		for _, file := range slices.Sorted(maps.Keys(r.UnmatchedLines)) {
			for _, line := range r.UnmatchedLines[file] {
				human.Fprintf(w, "  no record: %s:%d\n", file, line)
			}
		}
	}
	_ = w.Flush() // as for other output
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
		printErase(c.OutOrStdout(), e, "")
	}
	return err
}

// awaitErase polls until a request has ended, or is blocked after the given time.
func awaitErase(
	ctx context.Context, node *client.Client, e client.Erase, progress io.Writer, patience time.Duration,
) (client.Erase, error) {
	status := func(ctx context.Context) (client.Erase, error) {
		all, err := node.Erases(ctx, e.Topic)
		if i := slices.IndexFunc(all, func(o client.Erase) bool { return o.ID == e.ID }); i >= 0 {
			return all[i], nil
		}
		return e, cmp.Or(err, errors.New("the node does not list it"))
	}
	return awaitRequest(ctx, e, statusCommand(e.Topic), progress, patience, status)
}

func statusCommand(topic string) string {
	return "strandline topic erase " + topic + " --status --wait"
}

// awaitRequest is awaitErase for any source of the status. resume is the command that waits again.
func awaitRequest(
	ctx context.Context, e client.Erase, resume string, progress io.Writer, patience time.Duration,
	status func(context.Context) (client.Erase, error),
) (client.Erase, error) {
	began := time.Now()
	err := await(ctx, progress, operation{
		name: "the erase", resume: resume,
		refresh: func(ctx context.Context) error {
			now, err := status(ctx)
			if err == nil {
				e = now
			}
			return err
		},
		check: func() (bool, string, error) {
			if !e.Ended() && len(e.Blocked) > 0 && time.Since(began) >= patience {
				return false, "", fmt.Errorf("the erase is incomplete: %s; it continues once that is resolved, and "+
					"`%s` waits for it", strings.Join(e.Blocked, "; "), resume)
			}
			return e.Ended(), human.Escape(eraseProgress(e)), nil
		},
	})
	if err != nil {
		return e, err
	}
	if e.State == client.EraseIncomplete {
		return e, fmt.Errorf("the erase has ended, and is incomplete: %s", strings.Join(e.Blocked, "; "))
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

// printErase prints a request. prefix, if set, names its key prefix.
func printErase(w io.Writer, e client.Erase, prefix string) {
	what := printHeadline(w, e, prefix)
	for _, p := range e.Partitions {
		if p.Records > 0 && len(e.Partitions) > 1 {
			human.Fprintf(w, "  %s/%d: %s\n", e.Topic, p.Partition, human.Count(p.Records, "record"))
		}
	}
	if e.By != nil {
		human.Fprintf(w, "  by %s; `strandline topic erase --status --request %s` shows all topics\n", e.By.String(), e.ID)
	}
	printComparison(w, e, "  ")
	printFindings(w, e, what, statusCommand(e.Topic))
	printSearch(w, e)
}

// printHeadline prints the state of a request, and returns how it has named the keys.
func printHeadline(w io.Writer, e client.Erase, prefix string) (what string) {
	what = human.Count(e.Keys, "key")
	if e.Prefix {
		what = cmp.Or(prefix, "a key prefix")
	}
	switch e.State {
	case client.EraseDryRun:
		human.Fprintf(w, "dry run: erasing %s would remove %s from %s\n", what, erasedText(e), e.Topic)
	case client.EraseComplete, client.EraseIncomplete:
		human.Fprintf(w, "request %s for %s is %s: erased %s from %s\n", e.ID, what, e.State, erasedText(e), e.Topic)
	default:
		human.Fprintf(w, "request %s for %s is %s\n", e.ID, what, eraseProgress(e))
	}
	return what
}

func printFindings(w io.Writer, e client.Erase, keys, resume string) {
	if n := e.UnmatchedKeys; n != nil && *n > 0 {
		human.Fprintf(w, "  %d of %s matched no record\n", *n, keys)
	}
	for _, reason := range e.Blocked {
		human.Fprintf(w, "  obstacle: %s\n", reason)
	}
	for _, place := range e.Remaining {
		human.Fprintf(w, "  not removed: %s\n", place)
	}
	if !e.Ended() && e.State != client.EraseDryRun && len(e.Blocked) == 0 {
		human.Fprintf(w, "  follow it with `%s`\n", resume)
	}
}
