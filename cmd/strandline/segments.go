package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

func segmentsCommand() *cobra.Command {
	var a adminFlags
	var explain bool
	cmd := &cobra.Command{
		Use:     "segments TOPIC | TOPIC/PARTITION",
		Short:   "List local and remote segments",
		Example: "  strandline segments orders\n  strandline segments orders/0 --explain",
		Args:    exactly("TOPIC or TOPIC/PARTITION"),
		RunE: func(c *cobra.Command, args []string) error {
			if !strings.Contains(args[0], "/") {
				return topicSegments(c, &a, args[0], explain)
			}
			topic, partition, err := parsePartition(args[0])
			if err != nil {
				return err
			}
			out, err := a.client().Explain(c.Context(), topic, partition)
			switch {
			case err != nil:
				return err
			case a.json && explain:
				return printJSON(c, out)
			case a.json:
				return printJSON(c, out.Segments)
			case explain:
				return printExplained(c, out)
			}
			return printSegments(c, out.Segments)
		},
	}
	a.add(cmd)
	cmd.Flags().BoolVar(&explain, "explain", false, "explain each segment's placement and the next retention action")
	return cmd
}

// topicSegments prints every partition. A partition that fails does not hide the others.
func topicSegments(c *cobra.Command, a *adminFlags, name string, explain bool) error {
	topic, partitions, err := partitionsOf(c, a, name)
	if err != nil {
		return err
	}
	var errs []error
	api, all := a.client(), []client.Segments{}
	for _, p := range partitions {
		switch x, err := api.Explain(c.Context(), topic, p); {
		case c.Context().Err() != nil:
			return c.Context().Err()
		case err != nil:
			errs = append(errs, fmt.Errorf("%s/%d: %w", topic, p, err))
		default:
			all = append(all, x)
		}
	}
	if a.json {
		return errors.Join(append(errs, printJSON(c, all))...)
	}
	for i, x := range all {
		if i > 0 {
			fmt.Fprintln(c.OutOrStdout())
		}
		human.Fprintf(c.OutOrStdout(), "%s/%d\n", topic, x.Partition)
		if explain {
			errs = append(errs, printExplained(c, x))
		} else {
			errs = append(errs, printSegments(c, x.Segments))
		}
	}
	return errors.Join(errs...)
}

// printExplained prints one line per segment, then the sums.
func printExplained(c *cobra.Command, x client.Segments) error {
	w := c.OutOrStdout()
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "BASE\tNEXT\tTIER\tSTATE\tSIZE\tNEWEST RECORD\tWHY")
	for _, s := range x.Segments {
		human.Fprintf(tw, "%d\t%d\t%s\t%s\t%s\t%s\t%s\n", s.Base, s.Next, s.Tier, s.State, humanBytes(s.Bytes), timeText(s.MaxTimestamp), s.Why)
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	m := x.Summary
	human.Fprintf(w, "offsets: log start %d, local start %d, remote end %d, high watermark %d, log end %d\n",
		m.LogStart, m.LocalLogStart, m.RemoteEnd, m.HighWatermark, m.LogEnd)
	human.Fprintf(w, "bytes: %s on disk, %s in the bucket, %s in both; %s on this disk only (lost if the disk fails); %s in closed segments awaiting upload\n",
		humanBytes(m.LocalBytes), humanBytes(m.RemoteBytes), humanBytes(m.BothBytes), humanBytes(m.LocalBytes-m.BothBytes-m.WALBytes), humanBytes(m.CopyLagBytes))
	if m.WALBytes > 0 {
		human.Fprintf(w, "WAL: %s of the bytes on disk are also in the write-ahead log in the bucket\n", humanBytes(m.WALBytes))
	}
	for _, next := range m.Next {
		human.Fprintf(w, "retention: %s\n", next)
	}
	return nil
}

// parsePartition reads TOPIC/PARTITION. Topic names have no slash.
func parsePartition(s string) (topic string, partition int32, err error) {
	topic, index, ok := strings.Cut(s, "/")
	n, err := strconv.ParseInt(index, 10, 32)
	if !ok || topic == "" || err != nil || n < 0 {
		return "", 0, usageError{fmt.Errorf("invalid partition %q: use the form TOPIC/PARTITION, such as orders/0", s)}
	}
	return topic, int32(n), nil
}

func printSegments(c *cobra.Command, segments []client.Segment) error {
	tw := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "BASE\tNEXT\tTIER\tSTATE\tSIZE\tNEWEST RECORD\tEPOCHS\tOBJECT")
	for _, s := range segments {
		var epochs []string
		for _, e := range s.Epochs {
			epochs = append(epochs, fmt.Sprintf("%d:%d", e.Epoch, e.Start))
		}
		human.Fprintf(tw, "%d\t%d\t%s\t%s\t%s\t%s\t%s\t%s\n", s.Base, s.Next, s.Tier, s.State, humanBytes(s.Bytes), timeText(s.MaxTimestamp), strings.Join(epochs, " "), s.Key)
	}
	return tw.Flush()
}

func humanBytes(n int64) string { return human.FormatSize(n) }
