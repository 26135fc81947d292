package main

import (
	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func topicReopenCommand() *cobra.Command {
	var a adminFlags
	var acceptLoss bool
	cmd := &cobra.Command{
		Use:   "reopen TOPIC/PARTITION",
		Short: "Reopen an offline partition, or accept the loss of unreadable offsets",
		Long: `The node retries offline partitions with backoff. This command retries immediately and
reports the result. An online partition stays online.

If acknowledged records are missing from the end of the log, the partition stays offline.
--accept-loss resumes after them, and their offsets are never reused.

--accept-loss also discards the unreadable ranges that "strandline segments" lists,
even if the partition is online. Intact batches are kept, and consumers skip the rest.
This cannot be undone.`,
		Example: "  strandline topic reopen orders/0",
		Args:    exactly("TOPIC/PARTITION"),
		RunE: func(c *cobra.Command, args []string) error {
			topic, partition, err := parsePartition(args[0])
			if err != nil {
				return err
			}
			return reopen(c, a.client(), topic, partition, acceptLoss)
		},
	}
	a.add(cmd)
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, "reopen even if acknowledged records are lost")
	return cmd
}

// reopen reopens a partition, and reports which offsets were discarded or remain unreadable.
func reopen(c *cobra.Command, api *client.Client, topic string, index int32, acceptLoss bool) error {
	describe := func() (p client.Partition) {
		if t, _ := api.Topic(c.Context(), topic); int(index) < len(t.Detail) {
			p = t.Detail[index]
		}
		return p
	}
	before, w := describe(), c.OutOrStdout()
	if err := api.Reopen(c.Context(), topic, index, acceptLoss); err != nil {
		return err
	}
	_, err := human.Fprintf(w, "partition %s/%d is online\n", topic, index)
	switch after := describe(); {
	case after.Unreadable != "":
		human.Fprintf(w, "offsets %s remain unreadable: run `strandline verify`, or skip them with --accept-loss\n", after.Unreadable)
	case acceptLoss && before.Unreadable != "":
		human.Fprintf(w, "accepted the loss of the unreadable records at offsets %s\n", before.Unreadable)
	case acceptLoss && before.State == "offline":
		human.Fprintf(w, "the next offset is %d; the partition had been offline because of this error: %s\n", after.LogEnd, before.Reason)
	}
	return err
}
