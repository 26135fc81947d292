package main

// "policy explain --at" previews a policy at another time. Unlike the other dry runs it has no fallback, because an
// earlier release could answer only for the present.

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

// atFlag accepts the forms of parseInstant, but a duration counts forward from now.
type atFlag struct{ time.Time }

func (*atFlag) Type() string { return "time" }

func (f *atFlag) String() string {
	if f.IsZero() {
		return ""
	}
	return f.UTC().Format(time.RFC3339)
}

func (f *atFlag) Set(s string) error {
	at, err := human.Time(s)
	if ms, notNumber := human.Int(s); notNumber == nil {
		at, err = time.UnixMilli(ms), nil
	} else if ahead, _ := human.Duration(s); ahead > 0 {
		at, err = time.Now().Add(ahead), nil
	}
	if err != nil {
		return fmt.Errorf("%w; milliseconds since 1970 and durations from now such as 30d also work", err)
	}
	f.Time = at.Truncate(time.Millisecond).UTC()
	return nil
}

// forecast is the JSON output of "policy explain --at".
type forecast struct {
	At time.Time `json:"at"`
	topicPreview
	Segments []client.Proposal `json:"segments,omitempty"` // of partition 0, or of the one that was named
}

func (f *explainFlags) explainAt(c *cobra.Command, a *adminFlags, subject string, q client.PreviewQuery) (err error) {
	out, node := forecast{At: f.at.Time}, a.client()
	past := out.At.Before(time.Now())
	request := func(ctx context.Context, topic string, index int32, q client.PreviewQuery) (client.PolicyPreview, error) {
		p, err := node.ForecastPolicy(ctx, topic, index, q, out.At, index == f.partition)
		if client.LacksRoute(err) { // not wrapped, or previewWith would advise another release
			return p, fmt.Errorf("--at needs a later release than 0.6.0 on the node that you ask and on the "+
				"leader of %s/%d; upgrade them, or leave out --at: %s", topic, index, err.Error())
		}
		out.Segments = append(out.Segments, p.Segments...)
		return p, err
	}
	if out.topicPreview, err = previewWith(c, a, subject, q, request); err != nil {
		return err
	}
	if past { // a mistyped year makes a policy that deletes by age look harmless
		out.Warnings = append(out.Warnings, "--at "+f.at.String()+" is in the past, so records count as younger "+
			"than they are, and the policy may delete more than shown")
	}
	if a.json {
		return cmp.Or(printJSON(c, out), out.incomplete(), f.checkPasses(out.Compaction...))
	}
	w := c.OutOrStdout()
	fmt.Fprintf(w, "today's records at %s:\n", f.at.String())
	if len(out.Compaction) > 0 && !past {
		fmt.Fprintln(w, "note: this preview covers today's records and ignores what retention deletes until then")
	}
	if len(out.Segments) > 0 {
		human.Fprintf(w, "the segments of %s/%d, once they are closed:\n", f.topic, f.partition)
		if err := printProposals(w, out.Segments); err != nil {
			return err
		}
	}
	err = out.print(w, q.Key != nil || q.Offset != nil)
	printNeededFlags(w, out.topicPreview)
	return cmp.Or(err, out.incomplete(), f.checkPasses(out.Compaction...))
}
