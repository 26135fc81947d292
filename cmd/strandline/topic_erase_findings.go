package main

// What the server's search has found in the records that a request leaves.

import (
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func (r eraseResult) topics() []client.Erase {
	if r.receipt != nil {
		return r.receipt.Topics
	}
	return []client.Erase{r.Erase}
}

// checkKeyFindings fails if the keys that a request compares have another format, or if the list
// nearly matches. Unlike other findings, these also fail a dry run and a command that does not wait.
func checkKeyFindings(topics []client.Erase) (err error) {
	for _, t := range topics {
		for _, f := range t.Findings {
			otherFormat := (t.By == nil || t.By.Key) && (f.Kind == client.FindingKey || f.Kind == client.FindingBinary)
			if f.Open() && otherFormat || isOpenNearMatch(f) {
				err = errors.Join(err, errors.New(f.Text))
			}
		}
	}
	return err
}

func isOpenNearMatch(f client.EraseFinding) bool { return f.Open() && f.Kind == client.FindingNear }

// mayHaveMisreadLines reports whether the server has found near matches in a topic, or could not search it.
func mayHaveMisreadLines(t client.Erase) bool {
	return !t.Searched || slices.ContainsFunc(t.Findings, isOpenNearMatch)
}

// printSearch prints the findings, except those that are shown as obstacles, and what to do about them.
func printSearch(w io.Writer, topics ...client.Erase) {
	var suggested, undecided, near []string
	for _, t := range topics {
		for _, target := range t.Suggested {
			suggested = append(suggested, quoteTarget(target))
		}
		for _, f := range t.Findings {
			switch {
			case f.Dismissed:
				human.Fprintf(w, "  dismissed: %s\n", f.Text)
			case !f.Open():
				human.Fprintf(w, "  warning: %s\n", f.Text)
			case t.State != client.EraseIncomplete:
				human.Fprintf(w, "  would be incomplete: %s\n", f.Text)
			}
			if isOpenNearMatch(f) {
				near = append(near, quoteTarget(t.Topic+":ignore-case:"+f.Place))
			}
			if f.Open() && len(t.Suggested) == 0 { // the suggestion may explain the topic's other findings too
				undecided = append(undecided, "--dismiss "+quoteTarget(t.Topic+":"+f.Place))
			}
		}
	}
	if len(suggested) > 0 {
		human.Fprintf(w, "  to cover these places, try a dry run that adds: %s\n", strings.Join(suggested, " "))
	}
	if len(near) > 0 {
		human.Fprintf(w, "  to erase the near matches, correct the list, or if only case differs, name: %s\n",
			strings.Join(near, " "))
	}
	if len(undecided) > 0 {
		human.Fprintf(w, "  name a place as an argument to erase its records; for those that may stay, add: %s\n",
			strings.Join(slices.Compact(undecided), " "))
	}
}

// quoteTarget quotes a target for a shell. Its path comes from a record.
func quoteTarget(target string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-:=+"
	if strings.Trim(target, plain) == "" {
		return target
	}
	return "'" + strings.ReplaceAll(target, "'", `'\''`) + "'"
}
