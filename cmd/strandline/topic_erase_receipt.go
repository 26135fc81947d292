package main

// The form of `topic erase` that takes several topics, fields or headers, and ends with a receipt.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

// receiptFlags are the flags of `topic erase` that make a request with a receipt.
type receiptFlags struct {
	topicPrefixes, fields, headers []string
	dismissed                      []string
	acceptUndecodable, ignoreCase  bool
	receiptFile, request           string
}

func (f *receiptFlags) addTo(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVar(&f.topicPrefixes, "topic-prefix", nil,
		"erase from every topic whose name begins with this `prefix`; can be given several times")
	flags.StringArrayVar(&f.fields, "field", nil,
		"compare the field at this `path` with the list, instead of the key; can be given several times")
	flags.StringArrayVar(&f.headers, "header", nil,
		"compare the header of this `name` with the list, instead of the key; can be given several times")
	flags.BoolVar(&f.acceptUndecodable, "accept-undecodable", false,
		"succeed even if some records cannot be decoded; they stay, and the receipt lists them")
	flags.BoolVar(&f.ignoreCase, "ignore-case", false,
		"ignore case at every place; TOPIC:ignore-case:field=PATH does so at one")
	flags.StringArrayVar(&f.dismissed, "dismiss", nil,
		"complete although listed identifiers stay at this `TOPIC[:PLACE]`; can be given several times")
	flags.StringVar(&f.receiptFile, "receipt", "", "wait, and write the receipt to this `file` as JSON")
	flags.StringVar(&f.request, "request", "", "with --status, show the receipt of the request with this `ID`")
}

// compares reports whether a flag changes what a request compares or accepts.
func (f *receiptFlags) compares() bool {
	return len(f.topicPrefixes)+len(f.fields)+len(f.headers)+len(f.dismissed) > 0 || f.acceptUndecodable || f.ignoreCase
}

// parseTargets returns nil for a request that release 0.3.0 could make: by key, in one topic, without a receipt.
func (f *receiptFlags) parseTargets(args []string) (targets []client.EraseTarget, _ error) {
	plain := !f.compares() && f.receiptFile == ""
	if plain && len(args) == 1 && !strings.Contains(args[0], ":") {
		return nil, nil
	}
	if slices.Contains(f.fields, "") || slices.Contains(f.headers, "") {
		return nil, errors.New("--field and --header cannot be empty")
	}
	inherited := false
	for i, text := range slices.Concat(args, f.topicPrefixes) {
		t, err := client.ParseEraseTarget(text)
		switch {
		case err != nil:
			return nil, err
		case t.Prefix:
			return nil, fmt.Errorf("%q: select several topics with --topic-prefix, and without a *", text)
		}
		t.Prefix = i >= len(args)
		if strings.Contains(text, ":") || len(f.fields)+len(f.headers) == 0 {
			targets = append(targets, t)
			continue
		}
		inherited = true
		for _, path := range f.fields {
			targets = append(targets, client.EraseTarget{Topic: t.Topic, Prefix: t.Prefix, Field: path})
		}
		for _, name := range f.headers {
			targets = append(targets, client.EraseTarget{Topic: t.Topic, Prefix: t.Prefix, Header: name})
		}
	}
	if !inherited && len(f.fields)+len(f.headers) > 0 {
		return nil, errors.New("--field and --header apply only to topics without a colon, and there is none")
	}
	return targets, nil
}

// resultOf describes a receipt in the terms of a request for one topic.
func resultOf(r client.EraseReceipt) eraseResult {
	e := client.Erase{
		ID: r.ID, State: r.State, Keys: r.Keys, Prefix: r.Prefix, Records: r.Records, Interrupted: r.Interrupted,
		UnmatchedKeys: r.UnmatchedKeys, Matches: r.Matches, Waiting: r.Waiting, Blocked: r.Blocked,
	}
	for _, t := range r.Topics {
		e.Partitions = append(e.Partitions, t.Partitions...)
	}
	r.Matches = nil
	return eraseResult{Erase: e, receipt: &r}
}

// sendToTopics makes a request with a receipt, or its dry run.
func (s *eraseSelection) sendToTopics(ctx context.Context, keys io.Reader, o client.EraseOptions) (eraseResult, error) {
	r, err := s.client().EraseTopics(ctx, keys, client.EraseTopicsOptions{
		EraseOptions: o, Targets: s.targets,
		AcceptUndecodable: s.acceptUndecodable, IgnoreCase: s.ignoreCase, Dismiss: s.dismissed,
	})
	switch _, answered := errors.AsType[*client.Problem](err); {
	case client.LacksRoute(err):
		err = fmt.Errorf("%w; the node may run a release that erases only by key, in one topic", err)
	case err != nil && !answered && !o.DryRun:
		err = fmt.Errorf("%w; if the request has started, `strandline topic erase --status` lists it", err)
	}
	return resultOf(r), err
}

func resumeCommand(id string) string {
	return "strandline topic erase --status --request " + id + " --wait"
}

// awaitReceipt is awaitErase for a request with a receipt.
func awaitReceipt(
	ctx context.Context, node *client.Client, r client.EraseReceipt, progress io.Writer, patience time.Duration,
) (client.EraseReceipt, error) {
	status := func(ctx context.Context) (client.Erase, error) {
		now, err := node.EraseReceipt(ctx, r.ID)
		if err == nil {
			r = now
		}
		return resultOf(now).Erase, err
	}
	_, err := awaitRequest(ctx, resultOf(r).Erase, resumeCommand(r.ID), progress, patience, status)
	if r.State == client.EraseIncomplete && r.Undecodable > 0 && !r.AcceptUndecodable {
		err = fmt.Errorf("%w; correct the cause and repeat the command, or repeat it with --accept-undecodable", err)
	}
	return r, err
}

// reserveReceipt fails if the receipt could not be written later, or would replace anything but an earlier
// state of the given request. release removes a file that stayed empty.
func (f *receiptFlags) reserveReceipt(request string) (release func(), _ error) {
	if f.receiptFile == "" {
		return func() {}, nil
	}
	existing, missing := os.Stat(f.receiptFile)
	if missing == nil && existing.Mode().IsRegular() && existing.Size() > 0 && !isReceiptOf(f.receiptFile, request) {
		return nil, fmt.Errorf("%s exists and is not this request's receipt: choose another file", f.receiptFile)
	}
	file, err := os.OpenFile(f.receiptFile, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create the receipt: %w", err)
	}
	return func() {
		if info, err := os.Stat(f.receiptFile); err == nil && info.Size() == 0 && missing != nil {
			_ = os.Remove(f.receiptFile) // the command reports why there is no receipt
		}
	}, file.Close()
}

func isReceiptOf(file, request string) bool {
	var r client.EraseReceipt
	text, err := os.ReadFile(filepath.Clean(file))
	return err == nil && json.Unmarshal(text, &r) == nil && request != "" && r.ID == request
}

func (f *receiptFlags) writeReceipt(r *client.EraseReceipt) error {
	if f.receiptFile == "" {
		return nil
	}
	text, err := json.MarshalIndent(r, "", "  ")
	if err == nil {
		err = os.WriteFile(f.receiptFile, append(text, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write the receipt: %w; `%s --json` prints it", err, resumeCommand(r.ID))
	}
	return nil
}

// showReceipts is showStatus for the request that --request names, or else for all that have a receipt.
func (f *eraseFlags) showReceipts(c *cobra.Command) (err error) {
	all := make([]client.EraseReceipt, 1)
	if f.request == "" {
		all, err = f.client().EraseReceipts(c.Context())
	} else {
		all[0], err = f.client().EraseReceipt(c.Context(), f.request)
	}
	if err != nil {
		return err
	}
	for i := range all {
		if f.wait && (!all[i].Ended() || i == len(all)-1) && err == nil {
			all[i], err = awaitReceipt(c.Context(), f.client(), all[i], c.ErrOrStderr(), staleObstacle)
		}
	}
	if f.request != "" {
		err = errors.Join(err, f.writeReceipt(&all[0]))
	}
	switch {
	case f.json && f.request != "":
		return errors.Join(printJSON(c, all[0]), err)
	case f.json:
		return errors.Join(printJSON(c, client.EraseReceipts{Requests: all}), err)
	case len(all) == 0:
		fmt.Fprintln(c.OutOrStdout(), "no erase request has a receipt; name a topic to see its other requests")
	}
	for _, r := range all {
		printReceipt(c.OutOrStdout(), r)
	}
	return err
}

func printReceipt(w io.Writer, r client.EraseReceipt) {
	e := resultOf(r).Erase
	e.Topic = human.Count(len(r.Topics), "topic")
	what := printHeadline(w, e, "")
	for _, t := range r.Topics {
		human.Fprintf(w, "  %s by %s: %s\n", t.Topic, t.By.String(), erasedText(t))
		printComparison(w, t, "    ")
	}
	e.Remaining = r.Remaining
	printFindings(w, e, what, resumeCommand(r.ID))
	printSearch(w, r.Topics...)
	if r.State == client.EraseDryRun && r.Undecodable > 0 && !r.AcceptUndecodable {
		fmt.Fprintln(w, "  the request would keep the undecodable records, and fail without --accept-undecodable")
	}
}

// printComparison prints what only a request by a field or a header can find in a topic.
func printComparison(w io.Writer, t client.Erase, indent string) {
	if t.OtherRecords > 0 {
		human.Fprintf(w, "%sand %s of the same keys, so that no older value returns\n",
			indent, human.Count(t.OtherRecords, "other record"))
	}
	printWarnings(w, t, indent)
	for _, u := range t.Undecodable {
		human.Fprintf(w, "%s%s/%d: %s could not be decoded, at %s: %s\n",
			indent, t.Topic, u.Partition, human.Count(u.Records, "record"), offsetsText(u), u.Cause)
	}
}

func printWarnings(w io.Writer, t client.Erase, indent string) {
	for _, text := range t.Warnings {
		human.Fprintf(w, "%swarning: %s\n", indent, text)
	}
	if t.Compared != nil && *t.Compared == 0 && len(t.Undecodable) == 0 && !t.Searched {
		human.Fprintf(w, "%swarning: no record of %s has a %s\n", indent, t.Topic, t.By.String())
	}
}

// offsetsText names the first offsets. The receipt has more.
func offsetsText(u client.EraseUndecodable) string {
	var texts []string
	left := u.Records
	for _, r := range u.Offsets[:min(len(u.Offsets), 5)] {
		text := fmt.Sprint(r.Start)
		if r.End > r.Start+1 {
			text += fmt.Sprintf(" to %d", r.End-1)
		}
		texts, left = append(texts, text), left-(r.End-r.Start)
	}
	if left > 0 {
		texts = append(texts, "...")
	}
	return human.Plural(u.Records, "offset ", "offsets ") + strings.Join(texts, ", ")
}
