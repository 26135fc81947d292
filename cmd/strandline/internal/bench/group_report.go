package bench

import (
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/strandline-io/strandline/gateway/human"
)

// GroupReport is the result of Group. A commit is one request with all of a member's partitions.
type GroupReport struct {
	Bench      string `json:"bench"`
	Brokers    string `json:"brokers"`
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Protocol   string `json:"protocol"`
	Members    int    `json:"members"`

	Seconds          float64     `json:"seconds"` // length of the commit phase, which the CPU figures also cover
	CommitsPerSecond float64     `json:"commits_per_s"`
	Commit           *Latency    `json:"commit,omitempty"`
	ClientCPU        float64     `json:"client_cpu_s"`
	Server           *ServerCost `json:"server,omitempty"`

	// Rebalance is the time from a join or leave until the assignment is complete.
	Rebalance *Latency `json:"rebalance,omitempty"`

	Interrupted bool `json:"interrupted,omitempty"`
}

// WriteTo prints the report as text.
func (r *GroupReport) WriteTo(w io.Writer) (int64, error) {
	var b counter
	tw := tabwriter.NewWriter(io.MultiWriter(w, &b), 0, 0, 2, ' ', 0)
	fmt.Fprintf(tw, "consumer group benchmark of topic %s on %s: %s, %s, protocol %s\n", r.Topic, r.Brokers, human.Count(r.Partitions, "partition"), human.Count(r.Members, "member"), r.Protocol)
	if l := r.Commit; l != nil {
		fmt.Fprintf(tw, "commits\t%d\t%.0f/s\tp50 %.2f ms\tp99 %.2f ms\tmax %.2f ms\n", l.Count, r.CommitsPerSecond, l.P50, l.P99, l.Max)
		fmt.Fprintf(tw, "client\t%.2f CPU s\n", r.ClientCPU)
	}
	if s := r.Server; s != nil {
		fmt.Fprintf(tw, "server\t%.2f CPU s\t%.0f MiB resident\n", s.CPUSeconds, float64(s.RSSBytes)/mebibyte)
	}
	if l := r.Rebalance; l != nil {
		fmt.Fprintf(tw, "rebalances\t%d\t\tp50 %.0f ms\tp99 %.0f ms\tmax %.0f ms\n", l.Count, l.P50, l.P99, l.Max)
	}
	if r.Interrupted {
		fmt.Fprintln(tw, "interrupted: the results are partial")
	}
	err := tw.Flush()
	return int64(b), err
}
