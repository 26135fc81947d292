package main

// The preview that "policy explain" prints, and that "policy activate" prints before its question.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins"
)

// topicPreview is the JSON output of "policy explain --full".
type topicPreview struct {
	Topic      string                  `json:"topic"`
	Retention  []client.Effect         `json:"retention,omitempty"`
	Compaction []client.CompactionPass `json:"compaction,omitempty"`
	Unread     []string                `json:"unread,omitempty"` // the unavailable partitions, each with the cause
	Refusal    string                  `json:"refusal,omitempty"`
	Warnings   []string                `json:"warnings,omitempty"`
	Log        []string                `json:"log,omitempty"` // as in client.PolicyPreview, for all partitions

	bySettings bool // Retention comes from the retention.* settings, because there is no policy
	nextPass   bool // Compaction describes one pass over the closed segments
}

const previewNeeds = "the whole preview needs an admin token and a later release than 0.5.0 on all nodes"

// previewPolicy reads the partitions of subject, which is TOPIC or TOPIC/PARTITION, one after another.
func previewPolicy(c *cobra.Command, a *adminFlags, subject string, q client.PreviewQuery) (topicPreview, error) {
	return previewWith(c, a, subject, q, a.client().PreviewPolicy)
}

// previewWith is previewPolicy with the request for one partition.
func previewWith(
	c *cobra.Command, a *adminFlags, subject string, q client.PreviewQuery,
	request func(context.Context, string, int32, client.PreviewQuery) (client.PolicyPreview, error),
) (topicPreview, error) {
	topic, partitions, err := partitionsOf(c, a, subject)
	if err != nil {
		return topicPreview{}, err
	}
	var done atomic.Int32
	defer showProgress(c.Context(), c.ErrOrStderr(), func(context.Context) string {
		return fmt.Sprintf("trying the policy: %d of %s done", done.Load(), human.Count(len(partitions), "partition"))
	})()
	out := topicPreview{Topic: topic}
	q.Advice = true
	for _, index := range partitions {
		p, err := request(c.Context(), topic, index, q)
		done.Add(1)
		if problem, ok := errors.AsType[*client.Problem](err); ok && problem.Retryable {
			out.Unread = append(out.Unread, fmt.Sprintf("%s/%d was not examined: %v", topic, index, err))
			continue
		}
		if lacksPreview(err) {
			return out, fmt.Errorf("the preview is incomplete; %s: %w", previewNeeds, err)
		}
		if err != nil {
			return out, err
		}
		if q.Advice {
			out.Refusal = p.Refusal
			q.Advice = false
		}
		out.Warnings = appendDistinct(out.Warnings, p.Warnings)
		out.Log = appendDistinct(out.Log, p.Log)
		out.Log = out.Log[:min(len(out.Log), client.MaxPreviewLog)]
		if p.Retention != nil {
			out.Retention = append(out.Retention, *p.Retention)
		}
		if p.Compaction != nil {
			out.Compaction = append(out.Compaction, *p.Compaction)
			q.Sample = q.Sample && len(p.Compaction.Records) == 0 // the first partition with changes is sample enough
		}
	}
	return out, nil
}

func appendDistinct(list, more []string) []string {
	for _, text := range more {
		if !slices.Contains(list, text) {
			list = append(list, text)
		}
	}
	return list
}

// previewPass is the dry run of a command that applies a topic's present settings at once.
func previewPass(c *cobra.Command, a *adminFlags, subject string, kind plugins.Kind) error {
	preview, err := previewPolicy(c, a, subject, client.PreviewQuery{Kind: string(kind)})
	if err != nil {
		return err
	}
	if kind == plugins.Retention {
		active, err := a.client().TopicPolicy(c.Context(), preview.Topic)
		if err != nil {
			return err
		}
		preview.bySettings = active.Digest == ""
	}
	return preview.endDryRun(c)
}

// endDryRun prints the preview as the result of a command.
func (p topicPreview) endDryRun(c *cobra.Command) error {
	if !isSet(c, "json") {
		if err := p.print(c.OutOrStdout(), false); err != nil {
			return err
		}
	}
	return cmp.Or[error](p.incomplete(), dryRunEnd{p})
}

// incomplete returns an error if a partition was not read.
func (p topicPreview) incomplete() error {
	if len(p.Unread) > 0 {
		return fmt.Errorf("the dry run is incomplete: %s", p.Unread[0])
	}
	return nil
}

// check returns the preview in the form of client.PreviewConfigs.
func (p topicPreview) check() (out client.ConfigCheck) {
	keepsAll := func(e client.Effect) bool { return e.NewLogStart <= e.LogStart }
	out.PolicyEffects = slices.DeleteFunc(slices.Clone(p.Retention), keepsAll)
	for _, pass := range p.Compaction {
		effect := client.CompactionEffect{CompactionCounts: pass.CompactionCounts, Partition: pass.Partition}
		out.Compaction = append(out.Compaction, effect)
	}
	return out
}

// print writes the counts of each partition or, with one, the decisions about a key or an offset.
func (p topicPreview) print(w io.Writer, one bool) error {
	expiry := p.check().PolicyEffects
	subject, printEffects := "the policy", printPolicyEffects
	if p.bySettings {
		subject, printEffects = "retention", printRetentionEffects
	}
	printEffects(w, p.Topic, expiry)
	if len(p.Retention) > 0 && len(expiry) == 0 {
		fmt.Fprintf(w, "%s expires none of the present records in %s\n", subject, human.Count(len(p.Retention), "partition"))
	}
	counts, unexamined := eventualCountsText, "they were not committed yet"
	if p.nextPass {
		counts, unexamined = countsText, "they are in the active segment, not uploaded yet or too new"
	}
	var totals ruleTotals
	found := false
	for _, pass := range p.Compaction {
		name := fmt.Sprintf("%s/%d", p.Topic, pass.Partition)
		found = found || len(pass.Records) > 0
		if pass.WouldFail != "" {
			human.Fprintf(w, "the compaction pass would fail: %s\n", pass.WouldFail)
		}
		if !one {
			totals.add(name, pass.RuleReport)
			human.Fprintf(w, "%s dry run: %s\n", name, counts(pass.CompactionCounts))
		} else if len(pass.Records) > 0 {
			human.Fprintf(w, "%s:\n", name)
		}
		if err := printDecisions(w, pass); err != nil {
			return err
		}
		fmt.Fprint(w, unexaminedText(pass, unexamined+" in "+name))
	}
	if one && !found {
		human.Fprintf(w, "no matching record in %s of %s\n", human.Count(len(p.Compaction), "examined partition"), p.Topic)
	}
	err := totals.print(w)
	for _, line := range p.Log {
		human.Fprintf(w, "the policy logged %s\n", line)
	}
	if len(p.Log) == client.MaxPreviewLog {
		fmt.Fprintf(w, "note: a dry run shows only the first %d distinct lines of the policy's log\n", len(p.Log))
	}
	for _, warning := range slices.Concat(p.Warnings, p.Unread) {
		human.Fprintf(w, "warning: %s\n", warning)
	}
	return err
}

// eventualCountsText is countsText for a preview, which also counts the tombstones that have not expired yet.
func eventualCountsText(n client.CompactionCounts) string {
	later := ""
	if n.Tombstones > 0 {
		later = ", " + human.Count(n.Tombstones, "tombstone") + " dropped after delete.retention.ms"
	}
	n.Tombstones = 0
	return countsText(n) + later
}
