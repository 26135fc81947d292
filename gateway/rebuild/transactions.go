package rebuild

import (
	"fmt"
	"io"
	"strings"

	"github.com/strandline-io/strandline/gateway/human"
)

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
