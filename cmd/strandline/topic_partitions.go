package main

import (
	"errors"
	"math"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func topicAddPartitionsCommand() *cobra.Command {
	var a adminFlags
	var req client.PartitionCount
	var num int32
	cmd := &cobra.Command{
		Use:   "add-partitions TOPIC",
		Short: "Increase a topic's partition count",
		Long: `Adds empty partitions. Existing records stay where they are, so new records of a key may go
to a different partition than its old ones. Partitions cannot be removed.`,
		Example: "  strandline topic add-partitions orders --num 2\n  strandline topic add-partitions orders --total 12",
		Args:    exactly("the name of the topic"),
		RunE: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("num") == c.Flags().Changed("total") || max(num, req.Partitions) < 1 {
				return usageError{errors.New("specify a positive number with either --num (partitions to add) or --total")}
			}
			if num > 0 {
				t, err := a.client().Topic(c.Context(), args[0])
				if err != nil {
					return err
				}
				req.Partitions = int32(min(int64(t.Partitions)+int64(num), math.MaxInt32))
			}
			t, err := a.client().AddPartitions(c.Context(), args[0], req)
			switch {
			case err != nil:
			case a.json:
				err = printJSON(c, t)
			case req.CheckOnly:
				_, err = human.Fprintf(c.OutOrStdout(),
					"topic %s could grow to %d partitions; nothing was changed because of --dry-run\n", t.Name, t.Partitions)
			default:
				_, err = human.Fprintf(c.OutOrStdout(), "topic %s now has %d partitions\n", t.Name, t.Partitions)
			}
			return err
		},
	}
	a.add(cmd)
	cmd.Flags().Int32VarP(&num, "num", "n", 0, "number of partitions to add")
	cmd.Flags().Int32Var(&req.Partitions, "total", 0, "total number of partitions after the change")
	cmd.Flags().BoolVar(&req.CheckOnly, "dry-run", false, "validate the request without adding partitions")
	return cmd
}
