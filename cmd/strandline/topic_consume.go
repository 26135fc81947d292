package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins/rules"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// followInterval is the time between checks for new records, and between retries.
	followInterval = 250 * time.Millisecond
	// maxReadRetries outlasts a leader failover with the default lease.
	maxReadRetries = 120
)

type consumer struct {
	adminFlags
	from, since, separator string
	count                  int
	follow                 bool
	group                  string
	brokers                []string
	security               kafkaFlags
	where                  string
	decode                 bool

	api      *client.Client
	topic    client.TopicDetail
	cursors  map[int32]*cursor
	out      *bufio.Writer
	warn     io.Writer
	terminal bool
	detect   bool // decode as soon as a record has a schema ID
	printed  int

	undecoded, unexamined, inapplicable int64
	explained                           bool // a slow poll was reported
}

// cursor is the next offset to read in one history of a partition.
type cursor struct {
	history int32
	next    int64
}

func topicConsumeCommand() *cobra.Command {
	var r consumer
	cmd := &cobra.Command{
		Use:   "consume TOPIC | TOPIC/PARTITION",
		Short: "Print the records of a topic or partition",
		Long: `Prints one record per line, partition by partition, up to the end offsets at the start of
the command. It reads local and remote segments through the admin API.

With --group, it joins a consumer group, reads the partitions that it is assigned from their
committed offsets, and commits what it has printed. --from and --since then apply only to
partitions without a committed offset. Joining needs access to a Kafka listener.

Values are escaped on a terminal and unchanged in a pipe or file. A null value is an
empty line. --json prints one object per line with the partition, offset, timestamp, key,
value and headers, using base64 for binary data.

Avro and Protobuf values are decoded to JSON with the node's schema registry: on a terminal
by default, and elsewhere with --decode. With --json, the result is the field "decoded".
--where prints only the records that match a condition, written as in a rule.`,
		Example: `  strandline topic consume orders
  strandline topic consume orders --from -10 --follow
  strandline topic consume orders/3 --since 1h -n 100 --json
  strandline topic consume orders --decode --where 'value.total > 100'
  strandline topic consume orders --group billing --follow`,
		Args: exactly("TOPIC or TOPIC/PARTITION"),
		RunE: func(c *cobra.Command, args []string) error {
			err := r.run(c, args[0])
			r.printTotals()
			if r.follow && c.Context().Err() != nil { // an interrupt is the normal end
				err = nil
			}
			return err
		},
	}
	r.add(cmd)
	r.security.add(cmd)
	cmd.Flags().StringSliceVarP(&r.brokers, "brokers", "b", nil, "Kafka listeners for --group (default: the node's first)")
	cmd.Flags().StringVarP(&r.group, "group", "g", "", "consumer group to join")
	cmd.Flags().StringVar(&r.from, "from", "earliest", "where to start in each partition: earliest, latest, an offset, or -N for the last N records")
	cmd.Flags().StringVar(&r.since, "since", "", "start at a time, such as 2026-05-04T03:02:01Z, or an age, such as 1h")
	cmd.Flags().IntVarP(&r.count, "count", "n", 0, "stop after this many records")
	cmd.Flags().BoolVarP(&r.follow, "follow", "f", false, "wait for new records until interrupted")
	cmd.Flags().StringVarP(&r.separator, "key-separator", "K", "", `print the key and this text before each value; \t is a tab`)
	cmd.Flags().BoolVar(&r.decode, "decode", false, "print Avro and Protobuf values as JSON (default: on a terminal)")
	cmd.Flags().StringVar(&r.where, "where", "", "print only the records that match this `condition`")
	return cmd
}

// startFunc returns the first offset to read in a partition.
type startFunc func(client.Partition) (int64, error)

func earliest(p client.Partition) (int64, error) { return p.LogStart, nil }

func (r *consumer) startOf(c *cobra.Command) (startFunc, error) {
	switch n, err := human.Int(r.from); {
	case c.Flags().Changed("count") && r.count < 1:
		return nil, errors.New("--count must be at least 1")
	case c.Flags().Changed("group") && r.group == "":
		return nil, errors.New("--group is empty")
	case c.Flags().Changed("where") && strings.TrimSpace(r.where) == "":
		return nil, errors.New("--where is empty")
	case r.group == "" && (len(r.brokers) > 0 || r.security != kafkaFlags{}):
		return nil, errors.New("--brokers and the TLS and SASL flags apply only to --group: records come through the admin API")
	case r.since != "" && c.Flags().Changed("from"):
		return nil, errors.New("use only one of --from and --since")
	case r.since != "":
		at, err := parseInstant("--since", r.since)
		return func(p client.Partition) (int64, error) {
			page, err := r.poll(c.Context(), p.Index, client.Poll{Strategy: "timestamp", Timestamp: &at, Count: 1})
			return page.From, err
		}, err
	case keyword(r.from) == "earliest":
		return earliest, nil
	case keyword(r.from) == "latest":
		return func(p client.Partition) (int64, error) { return p.LastStable, nil }, nil
	case n < 0:
		return func(p client.Partition) (int64, error) {
			if p.LastStable+n <= p.LogStart {
				return p.LogStart, nil
			}
			page, err := r.poll(c.Context(), p.Index, client.Poll{Strategy: "last", Count: int(-n), MaxBytes: 1})
			return page.From, err
		}, nil
	case err != nil:
		return nil, fmt.Errorf("--from %q: give earliest, latest, an offset or -N", r.from)
	default:
		return func(client.Partition) (int64, error) { return n, nil }, nil
	}
}

func (r *consumer) run(c *cobra.Command, target string) error {
	start, err := r.startOf(c)
	if err != nil {
		return usageError{err}
	}
	if r.where != "" {
		if _, err := rules.ParseFilter(r.where); err != nil {
			return usageError{fmt.Errorf("--where: %w", err)}
		}
	}
	name, only := target, int32(-1)
	if strings.Contains(target, "/") {
		if r.group != "" {
			return usageError{errors.New("the group assigns the partitions: name only the topic with --group")}
		}
		if name, only, err = parsePartition(target); err != nil {
			return err
		}
	}
	file, ok := c.OutOrStdout().(*os.File)
	r.terminal, r.separator, r.count = ok && term.IsTerminal(int(file.Fd())), expandTabs(r.separator), cmp.Or(r.count, math.MaxInt)
	r.api, r.out, r.warn, r.cursors = r.client(), bufio.NewWriter(c.OutOrStdout()), c.ErrOrStderr(), map[int32]*cursor{}
	r.detect = r.terminal && !r.json && !c.Flags().Changed("decode")
	if r.group != "" {
		return r.readInGroup(c.Context(), name, start)
	}
	for ctx := c.Context(); ; start = earliest { // of partitions that are added later
		if err := r.retry(ctx, func() error { return r.describe(ctx, name, only) }); err != nil {
			return err
		}
		for _, p := range r.topic.Detail {
			if err := r.read(ctx, p, start); err != nil || r.printed == r.count {
				return err
			}
		}
		if !r.follow {
			return nil
		}
		if !pause.For(ctx, followInterval) {
			return ctx.Err()
		}
	}
}

// describe refreshes the offsets of one partition, or of all if only is negative.
func (r *consumer) describe(ctx context.Context, name string, only int32) error {
	t, err := r.api.Topic(ctx, name)
	switch {
	case err != nil:
		return err
	case r.topic.ID != "" && r.topic.ID != t.ID:
		return fmt.Errorf("topic %s was deleted and recreated: run the command again", name)
	case int(only) >= len(t.Detail):
		return fmt.Errorf("partition %s/%d does not exist: the topic has %s", name, only, human.Count(len(t.Detail), "partition"))
	case only >= 0:
		t.Detail = t.Detail[only : only+1]
	}
	r.topic = t
	for _, p := range t.Detail {
		if p.State == "offline" {
			return &client.Problem{Retryable: true, Detail: fmt.Sprintf("partition %s/%d is offline: %s", name, p.Index, p.Reason)}
		}
	}
	return nil
}

// read prints a partition up to the end offset in p, or one page of it in a group.
func (r *consumer) read(ctx context.Context, p client.Partition, start startFunc) (err error) {
	at := r.cursors[p.Index]
	if at == nil {
		at = &cursor{history: p.HistoryGen}
		r.cursors[p.Index] = at
		at.next, err = start(p)
	}
	if err == nil && at.next < p.LogStart {
		r.reportSkipped(p.Index, p.LogStart-at.next)
		at.next = p.LogStart
	}
	for history := p.HistoryGen; err == nil; {
		if history != at.history {
			return fmt.Errorf("partition %s/%d was purged: run the command again to read its new records", r.topic.Name, p.Index)
		}
		if at.next >= p.LastStable || r.printed == r.count {
			return nil
		}
		var page client.Polled
		page, err = r.page(ctx, p.Index, at.next)
		if history = page.HistoryGen; err != nil || history != at.history {
			continue
		}
		if page.Skipped > 0 {
			r.reportSkipped(p.Index, page.Skipped)
		}
		at.next, err = r.print(page, p.LastStable)
		if r.group != "" {
			break
		}
	}
	return err
}

// page reads the records from an offset on.
func (r *consumer) page(ctx context.Context, partition int32, from int64) (client.Polled, error) {
	req := client.Poll{Strategy: "offset", Offset: &from, Count: batchRecords, Where: r.where, Decode: r.decode}
	if r.where == "" {
		req.Count = min(req.Count, r.count-r.printed)
	}
	page, err := r.poll(ctx, partition, req)
	if err != nil || !r.needsDecoding(page) {
		return page, err
	}
	r.detect, req.Decode = false, true
	if decoded, err := r.poll(ctx, partition, req); err == nil {
		r.decode, page = true, decoded
	}
	return page, nil
}

func (r *consumer) reportSkipped(partition int32, offsets int64) {
	human.Fprintf(r.warn, "%s/%d: skipped %s\n", r.topic.Name, partition, human.Count(offsets, "deleted offset"))
}

func (r *consumer) poll(ctx context.Context, partition int32, req client.Poll) (page client.Polled, err error) {
	err = r.retry(ctx, func() (err error) {
		defer r.explainWait(partition)()
		page, err = r.api.Poll(ctx, r.topic.Name, partition, req)
		if err == nil && req.Offset != nil && page.Next <= *req.Offset && page.HistoryGen == r.cursors[partition].history {
			// A new leader's high watermark can lag.
			err = &client.Problem{Retryable: true, Detail: fmt.Sprintf("the end of %s/%d moved back to offset %d", r.topic.Name, partition, page.End)}
		}
		return err
	})
	return page, err
}

// explainWait warns once if a poll is slow, until stop is called.
func (r *consumer) explainWait(partition int32) (stop func()) {
	const slow = 5 * time.Second
	warned := make(chan struct{})
	timer := time.AfterFunc(slow, func() {
		defer close(warned)
		if !r.explained {
			human.Fprintf(r.warn, "%s/%d: waiting for the node, which is reading the bucket or applying a quota; "+
				"see `strandline quota list`\n", r.topic.Name, partition)
		}
		r.explained = true
	})
	return func() {
		if !timer.Stop() {
			<-warned
		}
	}
}

func (r *consumer) retry(ctx context.Context, request func() error) error {
	for attempt := 0; ; attempt++ {
		err := request()
		problem, ok := errors.AsType[*client.Problem](err)
		if !ok || !problem.Retryable || attempt == maxReadRetries || !pause.For(ctx, followInterval) {
			return err
		}
		if attempt == 0 {
			human.Fprintf(r.warn, "retrying: %v\n", err)
		}
	}
}
