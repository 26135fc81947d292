package erase

// What a part does next, and how it ends. These functions are pure.

import (
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
)

// step is the removal of one kind of copy, or the end of a round.
type step uint8

const (
	rewriteLog step = iota
	removeFiles
	removeObjects
	removeWAL
	clearCaches

	retryLater // a copy may be left
	finishPart // no copy is left
)

// result is how a step has gone. The result of several calls is the highest.
type result uint8

const (
	untried       result = iota
	removed              // no copy of its kind is left
	needsOperator        // the copies that are left stay where they are until an operator acts
	unfinished           // it is in progress, or has failed
)

func resultOf(err error) result {
	switch kind := tiers.KindOf(err); {
	case err == nil:
		return removed
	case kind == tiers.InvalidConfig || kind == tiers.PolicyViolation:
		return needsOperator
	}
	return unfinished
}

// results has what one round has achieved, by step.
type results [retryLater]result

// next returns the step that follows. offline is the number of nodes that the steps did not reach.
func (r results) next(offline int) step {
	switch {
	case r[rewriteLog] == untried:
		return rewriteLog
	case r[rewriteLog] != removed: // readers may still need the other copies
		return retryLater
	}
	for _, s := range []step{removeFiles, removeObjects, removeWAL} { // none waits for another
		if r[s] == untried {
			return s
		}
	}
	switch worst := slices.Max(r[:]); {
	case worst != unfinished && r[clearCaches] == untried: // an unfinished step could fill them again
		return clearCaches
	case worst != removed || offline > 0:
		return retryLater
	}
	return finishPart
}

// outcome is the end of a part that has removed every copy of the records that it selects.
type outcome struct {
	state              string
	reasons, remaining []string
}

func outcomeOf(st client.Erase, acceptUndecodable bool) outcome {
	out := outcome{state: client.EraseComplete}
	if n := undecodable(st); n > 0 {
		records := human.Count(n, "record")
		out.remaining = []string{fmt.Sprintf("%s of %s that could not be decoded", records, st.Topic)}
		if !acceptUndecodable {
			out.state, out.reasons = client.EraseIncomplete, []string{records + " could not be decoded, and may match"}
		}
	}
	for _, f := range st.Findings {
		if f.Open() {
			out.state, out.reasons = client.EraseIncomplete, append(out.reasons, f.Text)
		}
	}
	return out
}

func undecodable(st client.Erase) (records int64) {
	for _, u := range st.Undecodable {
		records += u.Records
	}
	return records
}
