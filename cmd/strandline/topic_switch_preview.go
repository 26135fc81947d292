package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// previewOverride is the dry run of --reseal and --force-phase2.
func (f *switchFlags) previewOverride(c *cobra.Command, topic string) error {
	request := f.Switch
	request.DryRun = false // the route makes it one
	preview, err := f.client().PreviewOverride(c.Context(), topic, request)
	err = endDryRun(c, f.overrideEffect(topic, preview, err == nil), err)
	if end, ok := errors.AsType[dryRunEnd](err); ok {
		return end.print(c)
	}
	return err
}

// overrideEffect describes the override. known means that the node has sent the preview.
func (f *switchFlags) overrideEffect(topic string, p client.OverridePreview, known bool) string {
	name := fmt.Sprintf("%s/%d", topic, f.partition)
	var ranges []string
	for _, r := range p.Discarded {
		ranges = append(ranges, fmt.Sprintf("[%d,%d)", r.Start, r.End))
	}
	offsets := "offsets " + strings.Join(ranges, ", ")
	switch {
	case !known && f.force:
		offsets = "the offsets that the bucket lacks"
	case !known:
		offsets = fmt.Sprintf("the offsets from %d on", f.reseal)
	case len(ranges) == 0:
		return "this completes the switch of " + name + ", whose records are all in the bucket"
	}
	if f.force {
		return fmt.Sprintf("this completes the switch of %s, and gives up %s, except for the records that this node has",
			name, offsets)
	}
	return fmt.Sprintf("this permanently discards %s of %s, provided that the partition has accepted no new record",
		offsets, name)
}
