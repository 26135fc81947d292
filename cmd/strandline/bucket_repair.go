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
	repair.Trusted = repair.Trusted || f.trustBackup
	for i := range results {
		r := &results[i]
		progress := func(text string) {
			human.Fprintf(c.ErrOrStderr(), "[%d/%d] %s/%d: %s\n", i+1, len(results), r.Topic, r.Partition, text)
		}
		r.verify(ctx, api, f.deep, progress)
		r.repairSegments(ctx, api, repair, progress)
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

// repairSegments offers the backup's records for the unreadable ranges. The node may take only some of them, so
// another verification decides what counts as restored.
func (r *verifyResult) repairSegments(
	ctx context.Context, api *client.Client, repair *importer.Repair, progress func(string),
) {
	partition := tiers.TopicPartition{Topic: r.Topic, Partition: r.Partition}
	offered, failures := repair.Segments(ctx, partition, r.Unreadable, progress)
	for _, err := range failures {
		r.Notes = append(r.Notes, err.Error())
	}
	if len(offered) == 0 {
		return
	}
	r.Segments = 0
	r.verify(ctx, api, false, progress)
	for _, offsets := range offered {
		for _, part := range readableParts(offsets, r.Unreadable) {
			r.Repairs = append(r.Repairs, fmt.Sprintf("[%d,%d)%s", part.Start, part.End, fromTheBackup))
		}
	}
}

// readableParts returns the parts of r that the bucket serves. unreadable must be in order.
func readableParts(r importer.Range, unreadable []client.Unreadable) (parts []importer.Range) {
	for _, u := range unreadable {
		if u.Tier == "local" || u.From >= r.End {
			continue
		}
		if u.From > r.Start {
			parts = append(parts, importer.Range{Start: r.Start, End: u.From})
		}
		r.Start = max(r.Start, u.End)
	}
	if r.Start < r.End {
		parts = append(parts, r)
	}
	return parts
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
