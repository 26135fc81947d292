package rebuild

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/seal"
)

// dropOutdatedRoster removes the list of the nodes that may have a commit decision if it comes from an
// older snapshot, which may lack a node. The cluster then waits for unknown nodes.
func (r *run) dropOutdatedRoster() {
	if len(r.journal.Damaged) > 0 {
		isRoster := func(d control.Document) bool { return d.Kind == txnstate.RosterKind }
		r.state.Documents = slices.DeleteFunc(r.state.Documents, isRoster)
	}
}

// noteWaitingSwitches names the topics whose switch was waiting for transactions, because the rebuild ends
// those and the switch then begins.
func (r *run) noteWaitingSwitches() {
	for _, d := range r.state.Documents {
		if d.Kind != "switch" {
			continue
		}
		for _, t := range r.state.Topics {
			if d.Key == t.ID.Hex() && slices.ContainsFunc(t.Partitions, isClassic) {
				r.report.Note("topic %s has a stored request to switch to object-first storage, "+
					"which the node carries out once it has started", t.Name)
			}
		}
	}
}

func isClassic(p control.Partition) bool { return p.Seal.Phase == seal.Classic }

// writeTransactions names the partitions whose transactions the rebuild affects.
func (r *Report) writeTransactions(w io.Writer) {
	var classic []string
	for _, p := range r.Partitions {
		if p.Transactional {
			classic = append(classic, fmt.Sprintf("%s-%d", p.Topic, p.Index))
		}
		if p.OpenTransactions > 0 {
			fmt.Fprintf(w, "transactions: %s-%d has %s, which the node will abort\n",
				p.Topic, p.Index, human.Count(p.OpenTransactions, "open transaction"))
		}
	}
	consequence := "a committed transaction lacks the records that were not uploaded, and its group offsets can be ahead of them"
	if r.InPlace {
		consequence = "the node will abort their open transactions"
	}
	if len(classic) > 0 {
		fmt.Fprintf(w, "transactions: transactional producers wrote to the classic partitions %s: %s\n",
			strings.Join(classic, ", "), consequence)
	}
}
