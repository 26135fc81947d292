package main

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func costCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "cost",
		Short: "Show a node's object store usage and cost by topic",
		Long: `Shows requests, bytes and cost by topic since the node started, using the cost.* prices.
PER 30 DAYS is an estimate that assumes the same request rate and stored bytes.

WRITES, READS and DELETES count requests, including retries. Deletions and REFUSED
requests (429 and 5xx) count as free. UP and DOWN are body bytes, including failed
attempts. STORED covers segments and their metadata, but not orphaned objects or
unfinished uploads. REQUESTS+READS is the cost so far, and STORAGE/30D that of keeping the
stored bytes for 30 days.

The estimate begins after a minute. It ignores minimum billable sizes and storage
durations, and old object versions. For a dir: bucket, each operation counts as a request.
In a cluster, the requests of all online nodes are added up.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cost, err := a.client().Cost(c.Context())
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(c, cost)
			}
			return printCost(c.OutOrStdout(), cost)
		},
	}
	a.add(cmd)
	return cmd
}

func printCost(out io.Writer, cost client.Cost) error {
	p := cost.Prices
	human.Fprintf(out, "Object store usage since %s (%s). Prices in %s: %g per million write requests, %g per million read requests, %g per GiB stored for 30 days, %g per GiB downloaded.\n\n",
		cost.Since.Format(time.DateTime), (time.Duration(cost.Seconds) * time.Second).String(), p.Currency,
		p.PutPerMillion, p.GetPerMillion, p.StorageGiBMonth, p.EgressGiB)
	tw := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(tw, "TOPIC\tWRITES\tREADS\tDELETES\tREFUSED\tUP\tDOWN\tSTORED\tREQUESTS+READS\tSTORAGE/30D\tPER 30 DAYS\t")
	for _, l := range cost.Topics {
		printCostLine(tw, l.Topic, l)
	}
	printCostLine(tw, "(cluster)", cost.Cluster)
	if cost.WAL.BytesUp > 0 {
		printCostLine(tw, "(of which WAL)", cost.WAL)
	}
	printCostLine(tw, "(deleted topics)", cost.Deleted)
	if cost.Trash.StoredBytes > 0 {
		printCostLine(tw, "(trash)", cost.Trash)
	}
	printCostLine(tw, "TOTAL", cost.Total)
	if err := tw.Flush(); err != nil {
		return err
	}
	_, err := human.Fprintf(out, "\nThe last three columns are costs in %s. REQUESTS+READS is the cost of requests and downloads since startup.\n"+
		"PER 30 DAYS is extrapolated from usage since startup, at the prices in the cost.* settings.\n", p.Currency)
	return err
}

func printCostLine(tw io.Writer, name string, l client.CostLine) {
	month := "-"
	if l.Projected30d != nil {
		month = money(*l.Projected30d)
	}
	human.Fprintf(tw, "%s\t%d\t%d\t%d\t%d\t%s\t%s\t%s\t%s\t%s\t%s\t\n", name, l.Writes, l.Reads, l.Deletes, l.Refused,
		humanBytes(l.BytesUp), humanBytes(l.BytesDown), humanBytes(l.StoredBytes), money(l.Requests+l.Egress), money(l.Storage), month)
}

// money formats an amount, with more decimals below one cent.
func money(v float64) string {
	switch {
	case v == 0:
		return "0"
	case v < 0.01:
		return fmt.Sprintf("%.6f", v)
	}
	return fmt.Sprintf("%.2f", v)
}
