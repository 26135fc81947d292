package author

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/wasm"
)

// Sample is an author's own input for a compaction policy.
type Sample struct {
	Settings []byte           // a JSON object; empty is {}
	Records  []plugins.Record // of one partition, oldest first; their offsets are ignored
	Now      int64
}

// batchRecords is the most records that a node passes to a policy at once.
const batchRecords = 4096

// batches divides the records as a node does, which never shows a policy a record without a key.
// Offsets count the records from 0.
func (s Sample) batches() ([]*plugins.Batch, error) {
	const day = 24 * 3600 * 1000
	records, newer := slices.Clone(s.Records), map[string]bool{}
	for i := range slices.Backward(records) {
		if r := &records[i]; r.Key != nil {
			r.Offset, r.Superseded = tiers.Offset(i), newer[string(r.Key)]
			newer[string(r.Key)] = true
		}
	}
	records = slices.DeleteFunc(records, func(r plugins.Record) bool { return r.Key == nil })
	if len(records) == 0 {
		return nil, errors.New("no record has a key, and a compaction policy sees only records with keys")
	}
	var out []*plugins.Batch
	for part := range slices.Chunk(records, batchRecords) {
		out = append(out, &plugins.Batch{
			Topic: "sample", Flags: plugins.BatchExplain, Now: s.Now, TombstoneHorizon: s.Now - day, Seed: 1,
			Seq: uint32(len(out)), BaseOffset: part[0].Offset, CleanBefore: tiers.Offset(len(s.Records)), Records: part,
		})
	}
	out[len(out)-1].Flags |= plugins.BatchLast
	return out, nil
}

// Outcome is what a policy decided for a Sample.
type Outcome struct {
	Keyless int // records that the policy did not see
	Tallies []Tally
	wasm.Usage
}

// Tally counts the records with one verdict and reason.
type Tally struct {
	Drop    bool
	Reason  string
	Records int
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
	r, err := p.Begin(ctx)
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
		for _, v := range verdicts {
			out.add(v, p.Manifest.Reasons)
		}
	}
	out.Usage = r.Close()
	return out, checkMargin(out.Fuel, out.FuelLimit)
}

func (o *Outcome) add(v plugins.Verdict, reasons []string) {
	reason := ""
	if int(v.Reason) < len(reasons) {
		reason = reasons[v.Reason]
	}
	i := slices.IndexFunc(o.Tallies, func(t Tally) bool { return t.Drop == v.Drop && t.Reason == reason })
	if i < 0 {
		i, o.Tallies = len(o.Tallies), append(o.Tallies, Tally{Drop: v.Drop, Reason: reason})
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
