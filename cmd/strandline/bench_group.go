package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/bench"
)

func benchGroupCommand() *cobra.Command {
	var f benchFlags
	var o bench.GroupOptions
	cmd := &cobra.Command{
		Use:   "group",
		Short: "Measure offset commits and rebalances of a consumer group",
		Long: `Creates a consumer group whose members commit offsets as fast as possible. An extra member
then joins and leaves repeatedly. A rebalance ends when every partition is assigned and
every member has a partition.

The heartbeat interval dominates rebalance time. Classic clients usually use 3s
(--heartbeat 3s); with the "consumer" protocol (KIP-848), the server sets it. The group
is deleted afterwards. The topic is not written to and may be empty.`,
		Example: "  strandline bench group --create --cleanup\n  strandline bench group --protocol consumer --members 8 --rebalances 20 --json",
		Args:    exactly(),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if o.Target, err = f.target(c); err != nil {
				return err
			}
			if err := o.Valid(); err != nil {
				return usageError{err}
			}
			rep, err := bench.Group(c.Context(), o)
			return printReport(c, f.json, rep.Commit != nil || rep.Rebalance != nil, &rep, err)
		},
	}
	f.addTarget(cmd)
	fs := cmd.Flags()
	fs.IntVar(&o.Members, "members", 4, "number of consumers in the group")
	fs.StringVar(&o.Protocol, "protocol", bench.Classic, "group protocol: "+bench.Classic+" or "+bench.Consumer+" (KIP-848)")
	fs.DurationVar(&o.Duration, "duration", 10*time.Second, "how long to measure offset commits")
	fs.IntVar(&o.Rebalances, "rebalances", 20, "number of rebalances to measure, each caused by a member joining or leaving")
	fs.DurationVar(&o.Heartbeat, "heartbeat", 100*time.Millisecond, "heartbeat interval of the members with --protocol classic")
	fs.BoolVar(&o.Create, "create", false, "create the topic if it is missing")
	fs.Int32VarP(&o.Partitions, "partitions", "p", 12, "number of partitions if --create creates the topic")
	fs.Int16Var(&o.Replicas, "replicas", -1, "replication factor of a new topic (-1: the server's default)")
	fs.BoolVar(&o.Cleanup, "cleanup", false, "delete the topic afterwards, if this run created it or its name begins with "+bench.TopicPrefix)
	return cmd
}
