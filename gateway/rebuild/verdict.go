package rebuild

import (
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/human"
)

// verdict states whether anything was lost. The bucket cannot show what never reached it, so a whole
// rebuild names the kind of record that this may affect instead of claiming that there was none.
func (r *Report) verdict() string {
	if !r.Whole() {
		return "data is missing from the bucket: " + strings.Join(r.missing(), ", ")
	}
	const whole = "nothing is missing from the bucket"
	classic := 0
	for _, p := range r.Partitions {
		if p.Seal == nil {
			classic++
		}
	}
	switch {
	case r.InPlace:
		return whole + ", and the local records are kept"
	case classic > 0:
		return whole + ", but any records of " + human.Count(classic, "classic partition") +
			" that had not been uploaded are lost"
	}
	return whole + ", so this rebuild loses no record that diskless.ack=commit-log acknowledged"
}

// missing summarizes the findings that make Whole false.
func (r *Report) missing() (out []string) {
	partitions := 0
	for _, p := range r.Partitions {
		if !p.whole() {
			partitions++
		}
	}
	if partitions > 0 {
		out = append(out, "records of "+human.Count(partitions, "partition"))
	}
	if r.CommitLogIncomplete {
		out = append(out, "part of the commit log of object-first topics")
	}
	if n := len(r.Journal.Damaged) + len(r.Journal.Missing); n > 0 {
		out = append(out, human.Count(n, "metadata object"))
	}
	return out
}

func (p PartitionReport) whole() bool {
	return len(p.Gaps) == 0 && !slices.ContainsFunc(p.Problems, func(q Problem) bool { return q.Loss })
}
