package author

import (
	"bytes"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/rules"
)

// RulesOutcome is what rules decided for a Sample.
type RulesOutcome struct {
	Kept, Superseded, Keyless, Dropped, Replaced int64

	Changes [][2]plugins.Record // the first replaced records, before and after
}

// EvaluateRules runs a stage over a sample.
func EvaluateRules(stage *rules.Stage, s Sample) (RulesOutcome, error) {
	out := RulesOutcome{Keyless: int64(len(s.Records))}
	batches, err := s.batches()
	if err == nil {
		err = stage.RankSample(batches...)
	}
	if err != nil {
		return out, err
	}
	for _, b := range batches {
		verdicts, err := stage.Compact(b)
		if err != nil {
			return out, err
		}
		for i, v := range verdicts {
			out.add(b.Records[i], v)
		}
	}
	return out, nil
}

func (o *RulesOutcome) add(r plugins.Record, v plugins.Verdict) {
	o.Keyless--
	switch {
	case r.Superseded:
		o.Superseded++
	case v.Drop:
		o.Dropped++
	default:
		o.Kept++
	}
	if v.Replace == nil {
		return
	}
	o.Replaced++
	if len(o.Changes) < shownChanges {
		after := r
		after.Value = bytes.Clone(v.Replace.Value) // the stage reuses it
		o.Changes = append(o.Changes, [2]plugins.Record{r, after})
	}
}
