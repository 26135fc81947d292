package main

import (
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/author"
	"github.com/strandline-io/strandline/gateway/human"
)

func policyBenchCommand() *cobra.Command {
	var asJSON bool
	var f trialFlags
	cmd := &cobra.Command{
		Use:   "bench [DIR]",
		Short: "Build a policy and measure its time per segment or record (runs locally)",
		Long: `Invokes the policy 1,000 times, or for 5 seconds, with 10,000 segments, 4,096 records or
the records of --records. It alternates with a native Go baseline: the built-in time-size
policy for retention, or a key-hashing loop for compaction.
FUEL counts WebAssembly instructions and is the same on every machine. PAGES shows the
64 KiB memory pages after the first and the last call; growth indicates a leak. BUDGET is
the share of its fuel that the policy used.`,
		Example: "  strandline policy bench keep\n  strandline policy bench erase --records users.json",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			module, err := moduleUnderTest(c, args, f.module)
			if err != nil {
				return err
			}
			h, sample, err := f.open(c, module, false)
			if err != nil {
				return err
			}
			defer f.printWarnings(c.ErrOrStderr())
			all, err := author.Bench(c.Context(), h, module, sample, 1000)
			if err != nil {
				return err
			}
			if asJSON {
				return printJSON(c, all)
			}
			tw := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
			fmt.Fprintln(tw, "KIND\tNS/ITEM\tIN GO\tRATIO\tFUEL/ITEM\tPAGES\tBUDGET")
			for _, s := range all {
				human.Fprintf(tw, "%s\t%.1f\t%.1f\t%.1f\t%.0f\t%d, then %d\t%.1f%%\n",
					s.Kind, s.NsPerItem, s.NativeNs, s.NsPerItem/s.NativeNs, s.FuelPerItem, s.FirstPages, s.Pages, s.FuelPercent)
			}
			return tw.Flush()
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	f.add(cmd)
	return cmd
}
