package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func topicRollCommand() *cobra.Command {
	cmd := partitionsCommand("rolled the active segments", nil, func(ctx context.Context, a *client.Client, topic string, p int32) (int64, error) {
		return 0, a.Roll(ctx, topic, p)
	})
	cmd.Use = "roll TOPIC/PARTITION | TOPIC"
	cmd.Short = "Close the active segment now, instead of when it is full or old"
	cmd.Long = `Closes the active segment of a partition, or of every partition of a topic, and
begins a new one. Only closed segments are copied to the bucket: "strandline topic
copy" waits for their upload.`
	cmd.Example = "  strandline topic roll orders && strandline topic copy orders"
	return cmd
}

func topicCopyCommand() *cobra.Command {
	cmd := partitionsCommand("closed segments are in the bucket", uploadProgress, func(ctx context.Context, a *client.Client, topic string, p int32) (int64, error) {
		if err := a.Copy(ctx, topic, p, true); err != nil {
			return 0, err
		}
		x, err := a.Explain(ctx, topic, p)
		if err != nil {
			return 0, fmt.Errorf("closed segments are in the bucket, but counting the remaining records failed: %w", err)
		}
		if x.Summary.WALBytes > 0 { // the rest is in the WAL
			return 0, nil
		}
		return x.Summary.LogEnd - max(x.Summary.RemoteEnd, x.Summary.LogStart), nil
	})
	cmd.Use = "copy TOPIC/PARTITION | TOPIC"
	cmd.Short = "Upload closed segments now and wait for completion"
	cmd.Long = `Waits until every closed segment of a partition or topic is in the bucket, then reports
the records left in active segments. Run "strandline topic roll" first to include them.`
	cmd.Example = "  strandline topic copy orders\n  strandline topic copy orders/0"
	return cmd
}

func uploadProgress(t client.TopicDetail, partitions []int32) string {
	left, done := int64(0), 0
	for _, p := range t.Detail {
		if _, selected := slices.BinarySearch(partitions, p.Index); selected {
			if left += p.CopyLagBytes; p.CopyLagBytes == 0 && p.State != "offline" {
				done++
			}
		}
	}
	return fmt.Sprintf("uploading: %s left, %d of %s done", humanBytes(left), done, human.Count(len(partitions), "partition"))
}

// partitionsCommand calls do for one partition or for each partition of a topic. do returns the
// number of disk-only records to report.
func partitionsCommand(done string, progress func(client.TopicDetail, []int32) string, do func(context.Context, *client.Client, string, int32) (int64, error)) *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Args: exactly("TOPIC/PARTITION or TOPIC"),
		RunE: func(c *cobra.Command, args []string) error {
			topic, partitions, err := partitionsOf(c, &a, args[0])
			if err != nil {
				return err
			}
			if progress != nil {
				defer showProgress(c.Context(), c.ErrOrStderr(), func(ctx context.Context) string {
					t, err := a.client().Topic(ctx, topic)
					if err != nil {
						return ""
					}
					return progress(t, partitions)
				})()
			}
			var diskOnly int64
			for _, p := range partitions {
				n, err := do(c.Context(), a.client(), topic, p)
				if err != nil {
					return fmt.Errorf("%s/%d: %w", topic, p, err)
				}
				diskOnly += n
			}
			if a.json {
				out := map[string]any{"topic": topic, "partitions": partitions}
				if diskOnly > 0 {
					out["disk_only_records"] = diskOnly
				}
				return printJSON(c, out)
			}
			_, err = human.Fprintf(c.OutOrStdout(), "%s: %s, partitions %v\n", topic, done, partitions)
			if err == nil && diskOnly > 0 {
				_, err = human.Fprintf(c.OutOrStdout(), "active segments hold %s on the node's disk only: run `strandline topic roll %s`, then copy again\n", human.Count(diskOnly, "record"), args[0])
			}
			return err
		},
	}
	a.add(cmd)
	return cmd
}
