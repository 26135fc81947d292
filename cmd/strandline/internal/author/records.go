package author

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/wasm"
)

// Sample is an author's own input for a compaction policy.
type Sample struct {
	Settings []byte           // a JSON object; empty is {}
	Records  []plugins.Record // of one partition, oldest first
	Now      int64

	Uncompacted bool
}

// batchRecords is the most records that a node passes to a policy at once.
const batchRecords = 4096

// batches divides the records as a node does, which on a compacted topic never shows a policy a
// record without a key. Unless the offsets ascend, as those of one partition do, they count the records
// from 0.
func (s Sample) batches() ([]*plugins.Batch, error) {
	const day = 24 * 3600 * 1000
	records, flags := slices.Clone(s.Records), plugins.BatchExplain
	if !ascending(records) {
		for i := range records {
			records[i].Offset = tiers.Offset(i)
		}
	}
	var end tiers.Offset
	if len(records) > 0 {
		end = records[len(records)-1].Offset + 1
	}
	if countNewer(records, s.Uncompacted); s.Uncompacted {
		flags |= plugins.BatchUncompacted
	} else {
		records = slices.DeleteFunc(records, func(r plugins.Record) bool { return r.Key == nil })
	}
	if len(records) == 0 {
		return nil, errors.New("no record has a key, and a compaction policy sees only records with keys; " +
			"for a topic that is not compacted, add --uncompacted")
	}
	var out []*plugins.Batch
	for part := range slices.Chunk(records, batchRecords) {
		out = append(out, &plugins.Batch{
			Topic: "sample", Flags: flags, Now: s.Now, TombstoneHorizon: s.Now - day, Seed: 1,
			Seq: uint32(len(out)), BaseOffset: part[0].Offset, CleanBefore: end, Records: part,
		})
	}
	out[len(out)-1].Flags |= plugins.BatchLast
	return out, nil
}

// ascending reports whether the offsets ascend in a range that a batch can encode.
func ascending(records []plugins.Record) bool {
	for i, r := range records {
		if r.Offset < 0 || i > 0 && r.Offset <= records[i-1].Offset || r.Offset-records[0].Offset > math.MaxUint32 {
			return false
		}
	}
	return true
}

// countNewer sets Newer and Superseded from the later records with the same key.
func countNewer(records []plugins.Record, uncompacted bool) {
	newer := map[string]uint32{}
	for i := range slices.Backward(records) {
		if r := &records[i]; r.Key != nil {
			r.Newer = newer[string(r.Key)]
			r.Superseded = r.Newer > 0 && !uncompacted
			newer[string(r.Key)]++
		}
	}
}

// decision names the effect of a verdict.
func decision(v plugins.Verdict) string {
	switch {
	case v.Drop:
		return "drop"
	case v.Replace != nil:
		return "replace"
	}
	return "keep"
}

// shownChanges limits Outcome.Changes.
const shownChanges = 3

// Outcome is what a policy decided for a Sample.
type Outcome struct {
	Keyless int // records that the policy did not see
	Tallies []Tally
	Changes [][2]plugins.Record // the first replaced records, before and after
	wasm.Usage
}

// Tally counts the records with one verdict and reason.
type Tally struct {
	Decision string // keep, drop or replace
	Reason   string
	Records  int
}

// Evaluate runs a compaction policy over a sample. Like Check, it requires a margin of fuel.
func Evaluate(ctx context.Context, h Host, module []byte, s Sample) (Outcome, error) {
	batches, err := s.batches()
	if err != nil {
		return Outcome{}, err
	}
	p, err := h.load(ctx, module, s.Settings)
	if err != nil {
		return Outcome{}, err
	}
	defer p.Close()
	if err := h.rank(ctx, p.Manifest, batches...); err != nil {
		return Outcome{}, err
	}
	r, err := h.begin(ctx, p)
	if err != nil {
		return Outcome{}, err
	}
	out := Outcome{Keyless: len(s.Records)}
	for _, b := range batches {
		verdicts, err := r.Compact(b)
		if err != nil {
			r.Close()
			return Outcome{}, err
		}
		for i, v := range verdicts {
			out.add(v, p.Manifest.Reasons)
			if v.Replace != nil && len(out.Changes) < shownChanges {
				after := b.Records[i].With(v.Replace)
				after.Value = bytes.Clone(after.Value) // the codec reuses it
				out.Changes = append(out.Changes, [2]plugins.Record{b.Records[i], after})
			}
		}
	}
	h.warnUndecoded(r)
	out.Usage = r.Close()
	return out, checkMargin(out.Fuel, out.FuelLimit)
}

func (o *Outcome) add(v plugins.Verdict, reasons []string) {
	reason := ""
	if int(v.Reason) < len(reasons) {
		reason = reasons[v.Reason]
	} else if v.Reason == plugins.NoReason && v.Drop {
		reason = "superseded; the node drops it without the policy"
	} else if v.Reason == plugins.NoReason {
		reason = "not decoded; the node keeps it without the policy"
	}
	i := slices.IndexFunc(o.Tallies, func(t Tally) bool { return t.Decision == decision(v) && t.Reason == reason })
	if i < 0 {
		i, o.Tallies = len(o.Tallies), append(o.Tallies, Tally{Decision: decision(v), Reason: reason})
	}
	o.Tallies[i].Records++
	o.Keyless--
}

func checkMargin(fuel, limit int64) error {
	if fuel > limit/3 {
		return fmt.Errorf("the policy used %d of %d units of fuel (its instruction budget); "+
			"stay below a third to leave a safety margin", fuel, limit)
	}
	return nil
}
