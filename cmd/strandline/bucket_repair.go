package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/importer"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// runRepair verifies the node's partitions, and offers the backup's segments for what remains unreadable.
func (f *bucketCopyFlags) runRepair(c *cobra.Command, b remote.Bucket) error {
	ctx, api := c.Context(), f.client()
	results, err := partitionsToVerify(c, &f.adminFlags, f.topics)
	if err != nil {
		return err
	}
	repair, err := importer.NewRepair(ctx, api, b)
	if err != nil {
		return err
	}
	for i := range results {
		r := &results[i]
		progress := func(text string) {
			human.Fprintf(c.ErrOrStderr(), "[%d/%d] %s/%d: %s\n", i+1, len(results), r.Topic, r.Partition, text)
		}
		r.verify(ctx, api, f.deep, progress)
		if r.repairSegments(ctx, repair, progress) {
			r.Segments = 0
			r.verify(ctx, api, false, progress)
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	live := len(results) // the trash adds results for topics that no longer exist
	trashFailed := repairTrash(ctx, repair, f.topics, &results)
	lost, unchecked := findLost(c, api, f.topics)
	unrepaired := errors.Join(repairPolicies(ctx, repair, results[:live], lost), trashFailed, unchecked)
	if len(lost) > 0 {
		// The node reports a loss until it has looked again, which it also does by itself.
		_, _ = api.VerifyBucket(ctx, client.VerifyBucket{})
	}
	for _, l := range lost {
		if l.Setting == "" {
			r := resultFor(&results, l)
			r.Notes = append(r.Notes, l.Detail+"; this was not restored from the backup")
		}
	}
	if f.json {
		return cmp.Or(printJSON(c, results), errors.Join(printVerified(io.Discard, results), unrepaired))
	}
	if !f.deep {
		fmt.Fprintln(c.OutOrStdout(), "the records were not read; --deep also finds corrupt segments")
	}
	return errors.Join(printVerified(c.OutOrStdout(), results), unrepaired)
}

const fromTheBackup = ": restored from the backup"

// repairSegments reports whether it has restored any of the unreadable ranges.
func (r *verifyResult) repairSegments(ctx context.Context, repair *importer.Repair, progress func(string)) bool {
	partition := tiers.TopicPartition{Topic: r.Topic, Partition: r.Partition}
	restored, failures := repair.Segments(ctx, partition, r.Unreadable, progress)
	for _, offsets := range restored {
		r.Repairs = append(r.Repairs, fmt.Sprintf("[%d,%d)%s", offsets.Start, offsets.End, fromTheBackup))
	}
	for _, err := range failures {
		r.Notes = append(r.Notes, err.Error())
	}
	return len(restored) > 0
}

// repairTrash restores what the trash has lost, and adds that to the results.
func repairTrash(ctx context.Context, repair *importer.Repair, topics []string, results *[]verifyResult) error {
	restored, err := repair.Trash(ctx, topics)
	counts := map[client.RepairedTrash]int{}
	for _, of := range restored {
		counts[of]++
	}
	for _, of := range restored {
		if n := counts[of]; n > 0 {
			r := resultFor(results, client.LostObjects{Topic: of.Topic, Partition: of.Partition})
			r.Repairs = append(r.Repairs, human.Count(n, "object")+" of the trash"+fromTheBackup)
			delete(counts, of)
		}
	}
	return err
}

// repairPolicies restores the lost modules and data sets of the verified topics, and adds each to one result.
func repairPolicies(
	ctx context.Context, repair *importer.Repair, results []verifyResult, missing []client.LostObjects,
) error {
	topics := make([]string, len(results))
	for i, r := range results {
		topics[i] = r.Topic
	}
	restored, err := repair.Policies(ctx, slices.Compact(slices.Clone(topics)), missing)
	for topic, settings := range restored {
		r := &results[slices.Index(topics, topic)]
		for _, setting := range settings {
			r.Repairs = append(r.Repairs, setting+fromTheBackup)
		}
	}
	return err
}
