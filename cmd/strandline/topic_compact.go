package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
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
			// One timer covers all partitions, so that many short passes also report progress.
			node := a.client()
			var current atomic.Int64
			stop := showProgress(c.Context(), c.ErrOrStderr(), func(ctx context.Context) string {
				i := current.Load()
				text := fmt.Sprintf("compacting %s/%d", topic, partitions[i])
				if len(partitions) > 1 {
					text += fmt.Sprintf(" (%d of %s done)", i, human.Count(len(partitions), "partition"))
				}
				s, err := node.Compaction(ctx, topic, partitions[i])
				if ctx.Err() != nil || current.Load() != i { // the pass has ended
					return ""
				}
				if step := compactionProgress(s); err == nil && step != "" {
					text += ": " + step
				}
				return text
			})
			var failed error
			passes := []client.CompactionPass{}
			for i, p := range partitions {
				current.Store(int64(i))
				pass, err := compactOnLeader(c.Context(), node, topic, p)
				if err != nil {
					failed, pass = errors.Join(failed, fmt.Errorf("%s/%d was not fully compacted: %w", topic, p, err)), client.CompactionPass{Partition: p, Error: err.Error()}
				} else if !a.json {
					printPass(c.OutOrStdout(), topic, pass)
				}
				if passes = append(passes, pass); c.Context().Err() != nil {
					break
				}
			}
			stop()
			if a.json {
				return errors.Join(failed, printJSON(c, map[string]any{"topic": topic, "partitions": passes}))
			}
			return failed
		},
	}
	a.add(cmd)
	return cmd
}

// compactOnLeader runs a pass, and repeats it if the partition's leader changes meanwhile.
func compactOnLeader(ctx context.Context, node *client.Client, topic string, p int32) (client.CompactionPass, error) {
	const lastDelay = 4 * time.Second
	for delay := lastDelay / 32; ; delay *= 2 {
		pass, err := node.Compact(ctx, topic, p)
		if problem, ok := errors.AsType[*client.Problem](err); !ok || problem.Kind != tiers.NotLeader.String() || delay > lastDelay {
			return pass, err
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
	}
}

func printPass(w io.Writer, topic string, pass client.CompactionPass) {
	rewritten := "no segment changed"
	if pass.SegmentsWritten > 0 {
		rewritten = fmt.Sprintf("rewrote %s of segments as %s", humanBytes(pass.BytesBefore), humanBytes(pass.BytesAfter))
	}
	human.Fprintf(w, "%s/%d: %s; %s\n", topic, pass.Partition, countsText(pass.CompactionCounts), rewritten)
	if pass.Pinned > 0 {
		fmt.Fprintln(w, "  a key's latest record cannot be dropped while another record of the key remains: "+
			"if the policy keeps superseded records, it must drop all records of that key (see `strandline policy explain --key`)")
	}
	if pass.Deferred > pass.Pinned {
		fmt.Fprintln(w, "  deferred records are still stored: check that all replicas are in sync (`strandline cluster status`), then roll and compact again")
	}
	fmt.Fprint(w, unexaminedText(pass, "they are in the active segment or newer than min.compaction.lag.ms"))
}

// compactionProgress describes the pass that is running on a partition. It returns "" if there is
// none: the other states describe an earlier pass, and the result reports a failure of this one.
func compactionProgress(s client.PartitionCompaction) string {
	var step string
	switch s.State {
	case "queued":
		return "waiting for the log cleaner, which compacts one partition at a time"
	case "mapping":
		step = "indexing keys"
	case "deciding":
		step = "selecting the records to keep"
	case "rewriting":
		step = "rewriting segments"
	default:
		return ""
	}
	return fmt.Sprintf("%s; %s read so far, including repeated reads", step, humanBytes(s.BytesRead))
}

func countsText(n client.CompactionCounts) string {
	noun := "records"
	if n.Kept == 1 {
		noun = "record"
	}
	parts := []string{fmt.Sprintf("%d %s kept, %d superseded", n.Kept, noun, n.Superseded)}
	add := func(count int64, label string) {
		if count > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", count, label))
		}
	}
	add(n.SupersededKept, "superseded but kept by the policy")
	add(n.Tombstones, "dropped as expired tombstones")
	add(n.PolicyDropped, "dropped by the policy")
	add(n.PolicyReplaced, "replaced by the policy")
	add(n.Keyless, "dropped for having no key")
	add(n.Unreadable, "dropped as aborted or below the log start offset")
	add(n.Pinned, "kept so as not to expose another record of the key")
	add(n.Deferred-n.Pinned, "deferred to a later pass")
	add(n.ShadowDifferences, "decided differently by the shadow policy")
	if n.Probation {
		parts = append(parts, "nothing was removed because the new policy is still on probation")
	}
	return strings.Join(parts, ", ")
}

func unexaminedText(pass client.CompactionPass, causes string) string {
	if pass.End >= pass.LogEnd {
		return ""
	}
	return fmt.Sprintf("  offsets %d to %d were not examined (%s)\n", pass.End, pass.LogEnd-1, causes)
}
