package rebuild

import (
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/seal"
)

// verdict is the conclusion of a rebuild. Whole, the report's last line and the suspension of deletions
// all follow from it, so they cannot disagree.
type verdict struct {
	missing []string // what the bucket is known to lack
	doubts  []string // what the rebuild guessed, ignored or could not explain
	// guessed means that any topic's settings may be wrong, because the metadata that would change them
	// may be among what is missing or ignored.
	guessed bool
}

// judge derives the verdict from the findings of a report.
func judge(r *Report) (v verdict) {
	partitions := 0
	for _, p := range r.Partitions {
		if !p.whole() {
			partitions++
		}
	}
	if partitions > 0 {
		v.missing = append(v.missing, "records of "+human.Count(partitions, "partition"))
	}
	if r.CommitLogIncomplete {
		v.missing = append(v.missing, "part of the commit log of object-first topics")
	}
	if n := len(r.MissingPolicies); n > 0 {
		v.missing = append(v.missing, human.Count(n, "object")+" of policies")
	}
	if r.Backup != nil && len(r.Backup.Lacking) > 0 {
		v.missing = append(v.missing, human.Count(len(r.Backup.Lacking), "object")+" of the backup")
	}
	metadata := len(r.Journal.Damaged) + len(r.Journal.Missing)
	if metadata > 0 {
		v.missing = append(v.missing, human.Count(metadata, "metadata object"))
	}
	for _, d := range r.Doubts {
		if summary := d.Kind.summary(); !slices.Contains(v.doubts, summary) {
			v.doubts = append(v.doubts, summary)
		}
		v.guessed = v.guessed || d.Kind != EarlierGuess && d.Kind != UncommittedWAL
	}
	v.guessed = v.guessed || metadata > 0
	return v
}

func (v verdict) whole() bool { return len(v.missing)+len(v.doubts) == 0 }

// Whole reports whether all uploaded data was recovered, with nothing guessed, ignored or unexplained.
func (r *Report) Whole() bool { return judge(r).whole() }

// result states whether anything was lost. The bucket cannot show what never reached it, so a whole
// rebuild names the kind of record that this may affect instead of claiming that there was none.
func (r *Report) result() string {
	switch v := judge(r); {
	case len(v.missing) > 0:
		lost := "data is missing from the bucket: " + strings.Join(v.missing, ", ")
		return strings.Join(append([]string{lost}, v.doubts...), "; ")
	case !v.whole():
		return "data may be missing: " + strings.Join(v.doubts, "; ")
	case r.Kept != nil && len(r.Kept.AwaitedNodes) > 0:
		return "the database's topics and settings are kept; the nodes' disks must supply the records that the backup lacks"
	case r.Kept != nil:
		return "the database's topics and settings are kept, and the backup and the disk have every record that it knows"
	case r.CopyOf != "" && r.InPlace:
		return "the copy has no gaps, but the disk may have evicted records that were uploaded after the copy was made: " +
			"run `strandline verify` once the node has started"
	case r.CopyOf != "":
		return "the copy has no gaps, but it lacks whatever had not been uploaded and copied"
	case r.longer > 0:
		return "the bucket is older than the disk, and lacks records of " + human.Count(r.longer, "partition") +
			": `strandline recover --dry-run` lists those that are lost; then start the node, and follow `strandline status`"
	case r.Uncompared != "":
		return "the bucket has no gaps, and the " + r.localRecords() + ", but it is unknown whether the bucket has " +
			"everything that the previous control database had"
	case r.UncommittedObjects > 0:
		return "the bucket has no gaps, but it lacks whatever had not been uploaded; the records of " +
			human.Count(r.UncommittedObjects, "WAL object") + " without a commit are not served, and " +
			"diskless.ack=commit-log never acknowledged them unless the bucket is a copy"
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
		return whole + ", and the " + r.localRecords()
	case classic > 0:
		return whole + ", but any records of " + human.Count(classic, "classic partition") +
			" that had not been uploaded are lost"
	}
	return whole + ", so this rebuild loses no record that diskless.ack=commit-log acknowledged"
}

func (p PartitionReport) whole() bool {
	return len(p.Gaps) == 0 && !slices.ContainsFunc(p.Problems, func(q Problem) bool { return q.Loss })
}

// MetadataComplete reports whether a snapshot, the later changes and the commit log could all be read.
func (r *Report) MetadataComplete() bool {
	return r.Journal.Snapshot != "" && len(r.Journal.Damaged)+len(r.Journal.Missing) == 0 && !r.CommitLogIncomplete
}

// Faults has a line for each reason why the report is not whole. A fault that lasts has the same line in
// every reading, unlike one that a node's writes during the reading have caused.
func (r *Report) Faults() []string {
	out := append([]string{}, judge(r).doubts...)
	for _, p := range r.Partitions {
		for _, g := range p.Gaps {
			fault := fmt.Sprintf("%s/%d has no object for offsets [%d,%d)", p.Topic, p.Index, g.Start, g.End)
			if p.Seal != nil && p.Seal.Phase == seal.Phase1.String() && g.End == p.Seal.Offset {
				fault += ", which its switch has yet to upload: see `strandline topic switch " + p.Topic + " --status`"
			}
			out = append(out, fault)
		}
		for _, q := range p.Problems {
			if q.Loss {
				out = append(out, fmt.Sprintf("%s/%d, segment at offset %d: %s", p.Topic, p.Index, q.Base, q.What))
			}
		}
	}
	if r.CommitLogIncomplete {
		out = append(out, "part of the commit log of object-first topics is missing")
	}
	if len(r.Journal.Missing) > 0 {
		out = append(out, fmt.Sprintf("metadata changes from revision %d are missing", r.Journal.Missing[0]))
	}
	for _, key := range r.MissingPolicies {
		out = append(out, key+" is missing")
	}
	if r.Backup != nil {
		for _, key := range r.Backup.Lacking {
			out = append(out, key+" is missing or corrupt")
		}
	}
	return append(out, r.Journal.Damaged...)
}
