package rules

import (
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// undecoded counts the records that the rules or a module's codec could not read or edit.
type undecoded struct {
	records int64
	first   tiers.Offset
	cause   error // of the first one

	batch map[tiers.Offset]bool // the records of the current batch that the rules have counted
}

func (u *undecoded) add(r *plugins.Record, cause error) {
	if u.batch[r.Offset] {
		return
	}
	if u.records == 0 || r.Offset < u.first {
		u.first, u.cause = r.Offset, cause
	}
	u.records++
}

func (u *undecoded) report(rules []plugins.RuleCount) *plugins.RuleReport {
	out := &plugins.RuleReport{Rules: append([]plugins.RuleCount{}, rules...), Undecoded: u.records}
	if u.records > 0 {
		out.UndecodedOffset, out.UndecodedCause = int64(u.first), u.cause.Error()
	}
	return out
}
