package main

// What `topic erase` selects, and the check that a file of keys was read as its author meant it.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/keylist"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

// eraseSelection is everything that one command erases. The keys of all files form one request, and
// each prefix another, because that is what a request can hold at format level 2.
type eraseSelection struct {
	*eraseFlags
	topic   string               // of a request without a receipt
	targets []client.EraseTarget // of one with a receipt
	keys    *keylist.List        // nil without --keys-file
	decoded [][]byte             // the prefixes
}

// eraseResult is a request, or a dry run, with what only the command knows about it.
type eraseResult struct {
	client.Erase
	UnmatchedLines map[string][]int `json:"unmatched_lines,omitzero"` // by file

	subject string               // names a key prefix, if there are several
	receipt *client.EraseReceipt // if it is set, Erase only sums it up
}

// selection reads and validates all input, so that a mistake in any part starts no request.
func (f *eraseFlags) selection(c *cobra.Command, args []string) (_ *eraseSelection, err error) {
	s := &eraseSelection{eraseFlags: f}
	s.targets, err = f.parseTargets(args)
	switch {
	case err != nil:
		return nil, usageError{err}
	case s.targets == nil:
		s.topic = args[0]
	case s.requests() > 1:
		return nil, usageError{errors.New("a request with a receipt takes either files of keys or one --key-prefix")}
	}
	for _, text := range f.prefixes {
		prefix, err := human.KeyPrefix([]byte(text), f.format.encoding)
		if err != nil {
			return nil, err
		}
		s.decoded = append(s.decoded, prefix)
	}
	if len(f.files) > 0 {
		s.keys, err = f.format.read(c, f.files...)
	}
	return s, err
}

func (s *eraseSelection) requests() int { return len(s.prefixes) + min(1, len(s.files)) }

// submit makes the requests, or their dry runs. It returns those that were made, also with an error.
func (s *eraseSelection) submit(ctx context.Context, dryRun bool) (results []eraseResult, err error) {
	defer func() {
		if err != nil && !dryRun && len(results) > 0 {
			err = fmt.Errorf("only %d of %d requests have started, so repeat the command: %w",
				len(results), s.requests(), err)
		}
	}()
	if s.keys != nil { // first, so that no prefix removes its records while they are counted
		o := client.EraseOptions{Encoding: s.format.encoding, DryRun: dryRun, Matches: !s.skipCount}
		o.Literal = s.skipCount || s.format.literal
		o.Cells = s.keys.IsCells() || len(s.prefixes) > 0 && s.erasesAllCells()
		result, err := s.send(ctx, s.keys, o)
		if err != nil {
			return nil, err
		}
		result.UnmatchedLines = s.unmatchedLines(result.Erase)
		results = append(results, result)
	}
	for i, prefix := range s.prefixes {
		o := client.EraseOptions{Prefix: true, Encoding: s.format.encoding, DryRun: dryRun}
		result, err := s.sendOnce(ctx, strings.NewReader(prefix), o)
		if err != nil {
			return results, err
		}
		if len(s.prefixes) > 1 {
			result.subject = fmt.Sprintf("key prefix %d of %d", i+1, len(s.prefixes))
		}
		results = append(results, result)
	}
	return results, nil
}

// erasesAllCells reports whether the command's requests together erase every other reading of the lines.
func (s *eraseSelection) erasesAllCells() bool {
	for range s.keys.OtherReadings(func(int) bool { return true }, s.decoded) {
		return false
	}
	return true
}

// send submits keys. It does without the options that the node's release lacks. Those releases have no code for
// that refusal, so only its text identifies it.
func (s *eraseSelection) send(
	ctx context.Context, keys interface{ Body() io.Reader }, o client.EraseOptions,
) (eraseResult, error) {
	e, err := s.sendOnce(ctx, keys.Body(), o)
	if p, ok := errors.AsType[*client.Problem](err); !ok || !strings.Contains(p.Detail, "unknown query parameter") {
		return e, err
	}
	switch {
	case o.Literal || o.Cells:
		o.Literal, o.Cells = false, false
	case o.Matches:
		o.Matches = false
	default:
		return e, err
	}
	return s.send(ctx, keys, o)
}

func (s *eraseSelection) sendOnce(ctx context.Context, keys io.Reader, o client.EraseOptions) (eraseResult, error) {
	if s.targets != nil {
		return s.sendToTopics(ctx, keys, o)
	}
	e, err := s.client().StartErase(ctx, s.topic, keys, o)
	return eraseResult{Erase: e}, err
}

func (s *eraseSelection) unmatchedLines(e client.Erase) map[string][]int {
	if !s.listUnmatched || e.UnmatchedKeys == nil {
		return nil
	}
	lines := map[string][]int{}
	for i := range s.keys.Len() {
		if !e.Matched(i) {
			place := s.keys.Place(i)
			lines[place.File] = append(lines[place.File], place.Line)
		}
	}
	return lines
}

// warnIfNothingMatched covers a table whose keys are not in its first column, which checkKeys misses.
func (s *eraseSelection) warnIfNothingMatched(c *cobra.Command, e client.Erase) {
	if e.UnmatchedKeys != nil && *e.UnmatchedKeys == e.Keys {
		s.format.warnOfOtherReadings(c, s.keys)
	}
}

var errUnmatchedUnknown = errors.New("the keys that matched no record are unknown until every node is upgraded")

// checkKeys names the lines behind the near matches that the server has found, by counting the records of
// their other readings. It decides the result only for a cluster that cannot search. literal is the response
// for the keys as written.
func (s *eraseSelection) checkKeys(ctx context.Context, literal eraseResult) error {
	var unlisted error
	if literal.UnmatchedKeys == nil && s.listUnmatched {
		unlisted = errUnmatchedUnknown
	}
	if !s.format.checksReadings() || !slices.ContainsFunc(literal.topics(), mayHaveMisreadLines) {
		return unlisted
	}
	var misread []int // positions in the list
	var records int64
	for readings := range s.keys.OtherReadings(func(i int) bool { return !literal.Matched(i) }, s.decoded) {
		e, err := s.send(ctx, readings, client.EraseOptions{DryRun: true, Matches: true, Literal: true})
		if err != nil {
			return fmt.Errorf("check whether the keys are quoted or have further columns: %w", err)
		}
		records += e.Records
		for i := range readings.Len() {
			if e.Matched(i) && literal.UnmatchedKeys != nil {
				misread = append(misread, readings.Origin(i))
			}
		}
	}
	if records == 0 {
		return unlisted
	}
	return s.misreadError(slices.Compact(misread), records)
}

func (s *eraseSelection) misreadError(positions []int, records int64) error {
	reading, remedy := "without quotes or further columns", "put each key on a line of its own, without quotes"
	if s.format.column == "" && s.keys.Len() > 1 { // a single line may be a list of keys
		remedy = "pass --column 1 or --column NAME to read the file as CSV, or " + remedy
	}
	lines := "some lines, which cannot be checked one by one until every node is upgraded,"
	if n := len(positions); n > 0 {
		var places []string
		for _, position := range positions[:min(n, 3)] {
			places = append(places, s.keys.Place(position).String())
		}
		if n > len(places) {
			places = append(places, "...")
		}
		lines = fmt.Sprintf("%s (%s) %s no record as written, but",
			human.Count(n, "line"), strings.Join(places, ", "), human.Plural(n, "matches", "match"))
		if s.keys.Decomposed(positions[0]) {
			reading, remedy = "with composed accents", "convert the file to Unicode NFC"
		}
	}
	return fmt.Errorf("%s would match %s %s; only keys as written are erased, so %s, or pass --literal if the "+
		"keys are right", lines, human.Count(records, "record"), reading, remedy)
}
