package rebuild

import (
	"io"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/suspension"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
)

// Suspension is a topic that neither expires nor is compacted until an operator resumes that.
type Suspension struct {
	Topic  string `json:"topic"`
	Reason string `json:"reason"`
}

// suspendDeletion stores the suspensions that the verdict requires. It also reports those that a node
// with the rebuild's defaults will add.
func (r *run) suspendDeletion() error {
	guessed, earlier := judge(&r.report).guessed, 0
	for _, t := range r.state.Topics {
		if r.deletion.Suspended[t.ID].Guessed {
			earlier++
		}
		cause := suspension.Cause{Guessed: guessed}
		switch {
		case r.revived[t.ID]:
			cause.Reason = "the topic's own settings were lost"
		case r.kept != nil:
			cause = suspension.Cause{Reason: "the bucket had lost objects, or an older copy has taken its place"}
		case guessed:
			cause.Reason = "the bucket's metadata was incomplete, so the settings may be outdated"
		case r.report.CopyOf != "":
			cause.Reason = "the bucket is a copy of " + r.report.CopyOf + ", so the settings may be outdated"
		case r.report.Uncompared != "":
			cause.Reason = "the previous control database was not compared with the bucket, so the settings may be outdated"
		default:
			continue
		}
		r.deletion.Suspend(t.ID, cause)
	}
	if earlier > 0 {
		r.report.doubt(EarlierGuess, "the settings of %s come from a rebuild with incomplete metadata, "+
			"and have not been confirmed", human.Count(earlier, "topic"))
	}
	if len(r.journal.Ignored) > 0 {
		// The ignored owner may still need what this one was deleting. Without rows, the objects stay.
		r.state.Segments = slices.DeleteFunc(r.state.Segments, func(s tiers.RemoteSegment) bool {
			return s.State == tiers.DeleteStarted
		})
	}
	r.deletion.Restore(&r.state)

	settings, err := topicconfig.NewReplicated(true, true, r.opts.Defaults)
	if err != nil {
		return err
	}
	r.deletion.Start(r.opts.Node, settings, r.state.Topics)
	for _, t := range r.state.Topics {
		if cause, ok := r.deletion.Suspended[t.ID]; ok {
			r.report.Suspended = append(r.report.Suspended, Suspension{t.Name, cause.String()})
		}
	}
	return nil
}

func (r *Report) writeSuspensions(w io.Writer) {
	var reasons []string
	topics := map[string][]string{}
	for _, s := range r.Suspended {
		if topics[s.Reason] == nil {
			reasons = append(reasons, s.Reason)
		}
		topics[s.Reason] = append(topics[s.Reason], s.Topic)
	}
	for _, reason := range reasons {
		human.Fprintf(w, "retention and compaction will be suspended for %s: %s\n",
			strings.Join(topics[reason], ", "), reason)
	}
	if len(reasons) > 0 {
		human.Fprintf(w, "once the node runs, check those settings and run `%s --all`\n", suspension.Command)
	}
}
