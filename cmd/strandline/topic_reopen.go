package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func topicReopenCommand() *cobra.Command {
	var a adminFlags
	var acceptLoss bool
	cmd := &cobra.Command{
		Use:   "reopen TOPIC[/PARTITION]",
		Short: "Reopen an offline partition, or accept the loss of unreadable offsets",
		Long: `The node retries offline partitions with backoff. This command retries immediately and
reports the result. An online partition stays online. With only a topic, it handles every
partition. The exit status is 1 if a partition stays offline.

If acknowledged records are missing from the end of the log, the partition stays offline.
--accept-loss resumes after them, and their offsets are never reused. For a partition without
a leader, it only holds the election of "strandline topic elect --unclean". If the
leader's node is only offline, it does so only for a partition that you name.

--accept-loss also discards the unreadable ranges that "strandline segments" lists,
even if the partition is online. Intact batches are kept, and consumers skip the rest.
This cannot be undone. Start stopped replicas first: one that returns later can delete
its copy of those offsets, even if that is the last one.`,
		Example: "  strandline topic reopen orders/0",
		Args:    exactly("TOPIC or TOPIC/PARTITION"),
		RunE: func(c *cobra.Command, args []string) error {
			topic, partitions, err := partitionsOf(c, &a, args[0])
			if err != nil {
				return err
			}
			if isDryRun(c) {
				return previewReopen(c, a.client(), topic, partitions, acceptLoss)
			}
			return reopen(c, a.client(), topic, partitions, acceptLoss)
		},
	}
	a.add(cmd)
	addDryRun(cmd)
	cmd.Flags().BoolVar(&acceptLoss, "accept-loss", false, "reopen even if acknowledged records are lost")
	return cmd
}

// previewReopen names the damage that the node knows of, which is what --accept-loss gives up.
func previewReopen(c *cobra.Command, api *client.Client, topic string, partitions []int32, acceptLoss bool) error {
	t, err := api.Topic(c.Context(), topic)
	if err != nil {
		return err
	}
	damaged := slices.DeleteFunc(t.Detail, func(p client.Partition) bool {
		return !slices.Contains(partitions, p.Index) || p.State == "online" && p.Unreadable == ""
	})
	fate := "stay unreadable"
	if acceptLoss {
		fate = "would be discarded"
	}
	if acceptLoss && slices.ContainsFunc(t.Assignments, func(a client.Assignment) bool { return len(a.Replicas) > 1 }) {
		fate += ", unless the leader can take them from another replica; run `strandline verify` first"
	}
	for _, p := range damaged {
		if p.State != "online" {
			human.Fprintf(c.ErrOrStderr(), "partition %s/%d is %s: %s\n", topic, p.Index, p.State, p.Reason)
		}
		if p.Unreadable != "" {
			human.Fprintf(c.ErrOrStderr(), "offsets %s of %s/%d %s\n", p.Unreadable, topic, p.Index, fate)
		}
		if behind := outOfSync(t, p.Index); acceptLoss && len(behind) > 0 && t.Assignments[p.Index].Leader >= 0 {
			human.Fprintf(c.ErrOrStderr(), "replicas of %s/%d that are not in sync: %s; start any that is stopped first, "+
				"because it may have the records, and would delete them when it returns; one that runs with its log "+
				"offline would only set them aside, so repair that first too\n", topic, p.Index, nodeList(behind))
		}
	}
	if acceptLoss {
		previewUnclean(c, api, topic, slices.DeleteFunc(slices.Clone(t.Assignments), func(a client.Assignment) bool {
			return a.Leader >= 0 || !slices.Contains(partitions, a.Partition) || spared(t, partitions, a.Partition)
		}))
	}
	return dryRunEnd{damaged}
}

// spared reports whether a request for several partitions leaves out the unclean election of one. The operator may
// mean the damage of another, while this one's leader is only restarting.
func spared(t client.TopicDetail, partitions []int32, index int32) bool {
	return len(partitions) > 1 && int(index) < len(t.Assignments) && t.Assignments[index].LeaderOffline
}

// reopen reopens partitions, and reports the state in which each of them is afterwards.
func reopen(c *cobra.Command, api *client.Client, topic string, partitions []int32, acceptLoss bool) error {
	before, err := api.Topic(c.Context(), topic) // for one partition, Reopen reports a missing topic
	if err != nil && len(partitions) > 1 {
		return err
	}
	errs := make([]error, len(partitions))
	for i, index := range partitions {
		errs[i] = api.Reopen(c.Context(), topic, index, acceptLoss && !spared(before, partitions, index))
	}
	after, unknown := api.Topic(c.Context(), topic)
	failed, w := 0, c.OutOrStdout()
	for i, index := range partitions {
		err := cmp.Or(errs[i], unknown)
		if err == nil {
			err = printReopened(w, before, after, index, acceptLoss)
		}
		if err != nil && len(partitions) == 1 {
			return err
		}
		if err != nil {
			failed++
			human.Fprintf(w, "partition %s/%d: %s\n", topic, index, err)
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d of %s could not be reopened", failed, human.Count(len(partitions), "partition"))
	}
	return nil
}

// printReopened prints which offsets were discarded or remain unreadable. It fails if the partition is offline.
func printReopened(w io.Writer, old, t client.TopicDetail, index int32, acceptLoss bool) error {
	describe := func(t client.TopicDetail) (p client.Partition) {
		if int(index) < len(t.Detail) {
			p = t.Detail[index]
		}
		return p
	}
	before, after := describe(old), describe(t)
	if after.State != "online" {
		return fmt.Errorf("partition %s/%d is still offline: %s", t.Name, index, after.Reason)
	}
	_, err := human.Fprintf(w, "partition %s/%d is online\n", t.Name, index)
	switch {
	case acceptLoss && before.Unreadable != "" && after.Unreadable == "":
		human.Fprintf(w, "accepted the loss of the unreadable records at offsets %s, except any that another copy "+
			"has restored\n", before.Unreadable)
	case acceptLoss && before.State == "offline":
		human.Fprintf(w, "the next offset is %d; accepted the loss of any records that the earlier error names, except "+
			"those that another copy has restored\nthe partition had been offline because of this error: %s\n",
			after.LogEnd, before.Reason)
	}
	if after.Unreadable != "" {
		remedy := "skip them with --accept-loss"
		if acceptLoss { // it covers only the damage that the node had found before
			remedy = "repeat this command to skip them too"
		}
		human.Fprintf(w, "offsets %s remain unreadable: run `strandline verify`, or %s\n", after.Unreadable, remedy)
	}
	if behind := outOfSync(t, index); len(behind) > 0 {
		human.Fprintf(w, "replicas that are not in sync yet: %s\n", nodeList(behind))
	}
	return err
}

func outOfSync(t client.TopicDetail, index int32) []int32 {
	if int(index) >= len(t.Assignments) {
		return nil
	}
	a := t.Assignments[index]
	return slices.DeleteFunc(slices.Clone(a.Replicas), func(id int32) bool { return slices.Contains(a.InSync, id) })
}
