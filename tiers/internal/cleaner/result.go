package cleaner

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// CompactionCounts counts the records that a pass removed or left in place, by cause.
type CompactionCounts struct {
	Kept          int64 `json:"kept"`
	Superseded    int64 `json:"superseded"`
	Tombstones    int64 `json:"tombstones"`     // past their delete horizon, including transaction markers
	PolicyDropped int64 `json:"policy_dropped"` // compaction without the policy would keep them
	Keyless       int64 `json:"keyless"`
	Unreadable    int64 `json:"unreadable"` // aborted or below the log start
	Deferred      int64 `json:"deferred"`   // kept while another record of the key may remain on any replica (EC2)

	// Pinned counts the deferred records whose removal would expose another record of their key.
	Pinned int64 `json:"pinned,omitempty"`
	// PolicyReplaced counts the kept records whose value or headers the policy replaced.
	PolicyReplaced int64 `json:"policy_replaced,omitempty"`
	// SupersededKept counts the kept records that compaction without the policy would remove as superseded.
	SupersededKept int64 `json:"superseded_kept,omitempty"`
	// Unread counts the kept records that the policy will drop once the protected groups have read them.
	Unread int64 `json:"unread,omitempty"`
	// WouldFail is set by a preview if a pass would fail instead of making the counted changes.
	WouldFail string `json:"would_fail,omitempty"`

	ShadowDifferences int64 `json:"shadow_differences"`
	Probation         bool  `json:"probation,omitempty"` // the pass was a dry run and removed nothing (EC5)

	RuleReport *plugins.RuleReport `json:"rule_report,omitempty"` // nil unless the policy has rules
}

// CompactionResult describes a pass or a dry run.
type CompactionResult struct {
	CompactionCounts
	At                      time.Time
	End                     tiers.Offset // records below it were examined
	Replaced, Written       int          // segments
	BytesBefore, BytesAfter int64        // of those segments
	Records                 []RecordDecision
	Err, ShadowErr          error
}

// RecordDecision explains what a pass would do with one record.
type RecordDecision struct {
	Offset          tiers.Offset
	Timestamp       int64
	Tombstone, Drop bool
	Cause           string
	Reason          string // given by the policy

	Replace       bool                 // the policy replaces the value or the headers
	Before, After *plugins.Replacement // the whole value and all headers, for the newest replaced records
}

func (r *CompactionResult) add(round *Round) {
	n := round.Records
	r.End, r.ShadowErr = round.End, cmp.Or(r.ShadowErr, round.ShadowErr)
	// Every round starts at the log start, so the first one has shown the rules every record.
	r.RuleReport = cmp.Or(r.RuleReport, round.ruleReport)
	r.Kept = n[Latest] + n[Ordinary] + n[Newest] + n[Retained] + n[PolicyKept] + n[Pinned] + n[Unreplicated] + n[Unread]
	r.SupersededKept, r.Unread = n[PolicyKept], n[Unread]
	r.PolicyReplaced += round.Replaced
	r.Superseded += n[Superseded]
	r.Tombstones += n[Expired]
	r.PolicyDropped += n[PolicyDropped]
	r.Keyless += n[Keyless]
	r.Unreadable += n[Unreadable]
	r.Deferred, r.Pinned = n[Pinned]+n[Unreplicated], n[Pinned]
	r.ShadowDifferences += round.ShadowDifferences
}

// Continued adds to the result of a pass the changes that an interrupted pass had made before it.
func Continued(interrupted, r CompactionResult) CompactionResult {
	if interrupted.Written == 0 {
		return r
	}
	r.Superseded += interrupted.Superseded
	r.Tombstones += interrupted.Tombstones
	r.PolicyDropped += interrupted.PolicyDropped
	r.PolicyReplaced += interrupted.PolicyReplaced
	r.Keyless += interrupted.Keyless
	r.Unreadable += interrupted.Unreadable
	r.Replaced, r.Written = r.Replaced+interrupted.Replaced, r.Written+interrupted.Written
	r.BytesBefore, r.BytesAfter = r.BytesBefore+interrupted.BytesBefore, r.BytesAfter+interrupted.BytesAfter
	return r
}

// abandon corrects the counts of a round that has failed. The records that it has not removed count as kept.
func (r *Round) abandon() {
	if r.applied {
		return
	}
	var removed [causes]int64
	r.Replaced = 0
	for _, m := range r.marks[:r.installed] {
		r.Replaced += m.replaced.decided.count
		for c, n := range m.removed {
			removed[c] += n
		}
	}
	for c := Superseded; c < causes; c++ {
		r.Records[Latest] += r.Records[c] - removed[c]
		r.Records[c] = removed[c]
	}
}

// WithChanges adds to the error of a pass what the pass had changed by then, if anything.
func (r CompactionResult) WithChanges(err error) error {
	if err == nil || r.Written == 0 {
		return err
	}
	others, segments := r.Tombstones+r.Keyless+r.Unreadable, "segments"
	if r.Replaced == 1 {
		segments = "segment"
	}
	return fmt.Errorf("%w; the pass had already rewritten %d %s, and these changes remain: "+
		"%d removed as superseded, %d dropped by the policy, %d replaced by the policy, %d removed for other reasons",
		err, r.Replaced, segments, r.Superseded, r.PolicyDropped, r.PolicyReplaced, others)
}

// Limits on the records of one key that ExplainCompaction returns, and on those with their content.
const (
	maxExplained = 1000
	maxShown     = 20
)

func cloneContent(c *plugins.Replacement) *plugins.Replacement {
	out := &plugins.Replacement{Value: bytes.Clone(c.Value), SetHeaders: true}
	for _, h := range c.Headers {
		out.Headers = append(out.Headers, plugins.Header{Key: h.Key, Value: bytes.Clone(h.Value)})
	}
	return out
}

// sampler lists the first records that the policy drops, and the first that it replaces.
func (p *Pass) sampler() func(Decision) {
	var dropped, replaced int
	return func(d Decision) {
		listed := &dropped
		if d.After != nil {
			listed = &replaced
		} else if d.Cause != PolicyDropped {
			return
		}
		if *listed++; *listed <= maxShown/2 {
			p.addDecision(d)
		}
	}
}

func (p *Pass) addDecision(d Decision) {
	out := RecordDecision{Offset: d.Offset, Timestamp: d.Timestamp, Tombstone: d.Tombstone, Drop: d.Cause.Drops(), Cause: d.Cause.String()}
	if d.Verdict != nil && int(d.Verdict.Reason) < len(p.reasons) {
		out.Reason = p.reasons[d.Verdict.Reason]
	}
	if out.Replace = d.After != nil; out.Replace {
		out.Before, out.After = cloneContent(d.Before), cloneContent(d.After)
		shown := 1
		for i := range slices.Backward(p.Result.Records) {
			if r := &p.Result.Records[i]; r.Replace {
				if shown++; shown > maxShown {
					r.Before, r.After = nil, nil
					break
				}
			}
		}
	}
	if p.Result.Records = append(p.Result.Records, out); len(p.Result.Records) > maxExplained {
		p.Result.Records = p.Result.Records[1:]
	}
}
