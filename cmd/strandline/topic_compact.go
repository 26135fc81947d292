package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func topicCompactCommand() *cobra.Command {
	var a adminFlags
	cmd := &cobra.Command{
		Use:   "compact TOPIC/PARTITION | TOPIC",
		Short: "Compact all closed segments now, and wait for the result",
		Long: `Runs a compaction pass on local disk and in the bucket, regardless of
min.cleanable.dirty.ratio. The active segment and segments within min.compaction.lag.ms
are left alone; "strandline topic roll" closes the active segment. Progress goes to
standard error. If a partition fails, the others are still compacted.`,
		Example: "  strandline topic roll customers && strandline topic compact customers",
		Args:    exactly("TOPIC/PARTITION or TOPIC"),
		RunE: func(c *cobra.Command, args []string) error {
			topic, partitions, err := partitionsOf(c, &a, args[0])
			if err != nil {
				return err
			}
			var failed error
			passes := []client.CompactionPass{}
			for _, p := range partitions {
				pass, err := compactWithProgress(c.Context(), c.ErrOrStderr(), a.client(), topic, p)
				if err != nil {
					failed, pass = errors.Join(failed, err), client.CompactionPass{Partition: p, Error: err.Error()}
				} else if !a.json {
					human.Fprintf(c.OutOrStdout(), "%s/%d: %s; rewrote %d segments (%s) as %d (%s)\n", topic, p, countsText(pass.CompactionCounts),
						pass.SegmentsReplaced, humanBytes(pass.BytesBefore), pass.SegmentsWritten, humanBytes(pass.BytesAfter))
					fmt.Fprint(c.OutOrStdout(), unexaminedText(pass, "active segment or min.compaction.lag.ms"))
				}
				passes = append(passes, pass)
			}
			if a.json {
				return errors.Join(failed, printJSON(c, map[string]any{"topic": topic, "partitions": passes}))
			}
			return failed
		},
	}
	a.add(cmd)
	return cmd
}

func compactWithProgress(ctx context.Context, progress io.Writer, node *client.Client, topic string, p int32) (pass client.CompactionPass, err error) {
	defer showProgress(ctx, progress, func(ctx context.Context) string {
		s, err := node.Compaction(ctx, topic, p)
		if err != nil {
			return ""
		}
		return fmt.Sprintf("%s/%d: %s, %s read", topic, p, s.State, humanBytes(s.BytesRead))
	})()
	return node.Compact(ctx, topic, p)
}

func countsText(n client.CompactionCounts) string {
	parts := []string{fmt.Sprintf("%d kept, %d superseded", n.Kept, n.Superseded)}
	add := func(count int64, label string) {
		if count > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", count, label))
		}
	}
	add(n.Tombstones, "tombstones expired")
	add(n.PolicyDropped, "dropped by the policy")
	add(n.Keyless, "dropped without a key")
	add(n.Unreadable, "aborted or trimmed")
	add(n.Deferred, "deferred while their keys have other records or a replica is out of sync")
	add(n.ShadowDifferences, "decided differently by the shadow policy")
	if n.Probation {
		parts = append(parts, "not applied during probation")
	}
	return strings.Join(parts, ", ")
}

func unexaminedText(pass client.CompactionPass, causes string) string {
	if pass.End >= pass.LogEnd {
		return ""
	}
	return fmt.Sprintf("  offsets %d to %d were not examined (%s)\n", pass.End, pass.LogEnd-1, causes)
}
