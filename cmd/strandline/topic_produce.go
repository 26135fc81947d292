package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	// These limits keep a request below the API's 32 MiB even if JSON escapes every byte.
	maxInputLine = 4 << 20
	batchBytes   = 1 << 20
	batchRecords = 10_000
)

type producer struct {
	adminFlags
	key, separator, format string
	headers                []string

	template client.Record // the key and headers from the flags
	send     func(context.Context, []client.Record) ([]client.Written, error)
	written  int
	warn     io.Writer
	warned   bool // of a JSON line without a value
}

func topicProduceCommand() *cobra.Command {
	var p producer
	cmd := &cobra.Command{
		Use:   "produce TOPIC | TOPIC/PARTITION",
		Short: "Write each line of standard input as a record",
		Long: `Writes each line of standard input to an existing topic through the admin API. Lines end
in LF, CRLF or CR. Keys are partitioned as by Kafka's Java client. Records without a key
may go to any partition, so name a partition to keep their order.

--format json reads the output of "topic consume --json", which can hold any bytes, nulls,
headers and timestamps. Its partitions and offsets are ignored. Write a tombstone as
"value": null; a line without a value is one too, with a warning.

Blank lines are skipped with --key-separator or --format json, and are empty values otherwise.

The command stops at the first error and reports how many records were written. It does
not retry, because a retry could create duplicates.`,
		Example: `  echo hello | strandline topic produce orders
  strandline topic produce orders --key-separator : -H source=import < orders.txt
  strandline topic consume orders --json | strandline topic produce copy --format json`,
		Args: exactly("TOPIC or TOPIC/PARTITION"),
		RunE: func(c *cobra.Command, args []string) error { return p.run(c, args[0]) },
	}
	p.add(cmd)
	cmd.Flags().StringVarP(&p.key, "key", "k", "", "key to set on every record")
	cmd.Flags().StringVarP(&p.separator, "key-separator", "K", "", `split each line into key and value at this text; \t is a tab`)
	cmd.Flags().StringArrayVarP(&p.headers, "header", "H", nil, "a header as NAME=VALUE; can be given several times")
	cmd.Flags().StringVar(&p.format, "format", "text", "input format: text or json")
	return cmd
}

func expandTabs(separator string) string { return strings.ReplaceAll(separator, `\t`, "\t") }

func (p *producer) resolve(hasKey bool) error {
	p.format, p.separator = keyword(p.format), expandTabs(p.separator)
	switch {
	case p.format != "text" && p.format != "json":
		return fmt.Errorf("--format %q: choose text or json", p.format)
	case hasKey && p.separator != "", p.format == "json" && (hasKey || p.separator != ""):
		return errors.New("use only one of --key, --key-separator and --format json")
	case hasKey:
		p.template.Key = []byte(p.key)
	}
	for _, h := range p.headers {
		name, value, ok := strings.Cut(h, "=")
		if !ok {
			return fmt.Errorf("invalid --header %q: use the form NAME=VALUE", h)
		}
		p.template.Headers = append(p.template.Headers, client.Header{Key: name, Value: []byte(value)})
	}
	return nil
}

func (p *producer) run(c *cobra.Command, target string) error {
	if err := p.resolve(c.Flags().Changed("key")); err != nil {
		return usageError{err}
	}
	topic, partitions, err := partitionsOf(c, &p.adminFlags, target)
	if err != nil {
		return err
	}
	api := p.client()
	p.warn = c.ErrOrStderr()
	p.send = func(ctx context.Context, batch []client.Record) ([]client.Written, error) {
		if topic != target {
			return api.ProduceTo(ctx, topic, partitions[0], batch...)
		}
		return api.Produce(ctx, topic, batch...)
	}
	if err := p.produce(c.Context(), c.InOrStdin()); err != nil {
		return fmt.Errorf("produce to %s stopped after %s: %w", target, human.Count(p.written, "record"), err)
	}
	if p.json {
		return printJSON(c, map[string]any{"topic": topic, "records": p.written})
	}
	_, err = human.Fprintf(c.OutOrStdout(), "wrote %s to %s\n", human.Count(p.written, "record"), target)
	return err
}

type inputRecord struct {
	client.Record
	line int
	size int64
}

// produce sends the lines that are available without waiting for more. Another goroutine reads,
// so that a batch fills during the previous request and an interrupt does not wait for input.
func (p *producer) produce(ctx context.Context, in io.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	queue, budget := make(chan inputRecord, batchRecords), semaphore.NewWeighted(2*maxInputLine)
	var readErr error
	go func() {
		defer close(queue)
		readErr = p.read(ctx, in, queue, budget)
	}()
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case first, ok := <-queue:
			if !ok {
				return readErr
			}
			batch, size := []inputRecord{first}, first.size
			for len(queue) > 0 && size < batchBytes && len(batch) < batchRecords {
				next := <-queue
				batch, size = append(batch, next), size+next.size
			}
			if err := p.flush(ctx, batch); err != nil {
				return err
			}
			budget.Release(size)
		}
	}
}

func (p *producer) flush(ctx context.Context, batch []inputRecord) error {
	records := make([]client.Record, len(batch))
	for i := range batch {
		records[i] = batch[i].Record
	}
	_, err := p.send(ctx, records)
	for attempt := 0; throttled(err) && pause.For(ctx, time.Second); attempt++ {
		if attempt == 0 {
			human.Fprintf(p.warn, "retrying: %v\n", err)
		}
		_, err = p.send(ctx, records)
	}
	if err == nil {
		p.written += len(batch)
		return nil
	}
	outcome := "may have been written in whole or in part"
	if problem, ok := errors.AsType[*client.Problem](err); ok && problem.Status < http.StatusInternalServerError && len(problem.Records) == 0 {
		outcome = "were rejected"
	}
	if len(batch) == 1 {
		return fmt.Errorf("line %d %s: %w", batch[0].line, strings.Replace(outcome, "were", "was", 1), err)
	}
	return fmt.Errorf("lines %d to %d %s: %w", batch[0].line, batch[len(batch)-1].line, outcome, err)
}

// throttled reports whether the node has rejected a request for now, without any effect.
func throttled(err error) bool {
	problem, ok := errors.AsType[*client.Problem](err)
	return ok && problem.Status == http.StatusTooManyRequests && len(problem.Records) == 0
}

func (p *producer) read(ctx context.Context, in io.Reader, queue chan<- inputRecord, budget *semaphore.Weighted) error {
	s := bufio.NewScanner(in)
	s.Buffer(make([]byte, 64<<10), maxInputLine+2)
	s.Split(splitLines(maxInputLine + 1))
	fromFlags := len(p.key) + len(strings.Join(p.headers, ""))
	for n := 1; s.Scan() && s.Err() == nil; n++ {
		line := strings.TrimRight(s.Text(), "\r\n")
		switch {
		case len(line) > maxInputLine:
			return fmt.Errorf("line %d is longer than %s", n, humanBytes(maxInputLine))
		case n == 1 && (strings.HasPrefix(line, "\xff\xfe") || strings.HasPrefix(line, "\xfe\xff")):
			return errors.New("the input is UTF-16: convert it to UTF-8")
		case n == 1:
			line = strings.TrimPrefix(line, "\ufeff")
		}
		if p.isBlank(line) {
			continue
		}
		record, err := p.parse(line)
		if err != nil {
			return fmt.Errorf("parse input line %d: %w", n, err)
		}
		if record.Value == nil && !p.warned && !hasValue(line) {
			p.warned = true
			fmt.Fprintf(p.warn, "warning: line %d has no value, so it is a tombstone, which deletes its key from a "+
				"compacted topic; write \"value\": null to mean that. Later lines get no warning.\n", n)
		}
		size := int64(len(line) + fromFlags)
		if err := budget.Acquire(ctx, size); err != nil {
			return err
		}
		select {
		case queue <- inputRecord{record, n, size}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return s.Err()
}

// isBlank reports whether a line is only white space that cannot be a record.
func (p *producer) isBlank(line string) bool {
	return strings.TrimSpace(line) == "" && (p.format == "json" || !strings.Contains(line, p.separator))
}

// hasValue reports whether a JSON record has a value field, even a null one.
func hasValue(line string) bool {
	var fields struct {
		Value  json.RawMessage `json:"value"`
		Base64 json.RawMessage `json:"value_base64"`
	}
	return json.Unmarshal([]byte(line), &fields) == nil && (fields.Value != nil || fields.Base64 != nil)
}

func (p *producer) parse(line string) (client.Record, error) {
	r := p.template
	switch {
	case p.format == "json":
		r, err := decodeRecord(line)
		r.Headers = append(r.Headers, p.template.Headers...)
		return r, err
	case p.separator != "":
		key, value, ok := strings.Cut(line, p.separator)
		if !ok {
			return r, fmt.Errorf("the key separator %q is missing", p.separator)
		}
		r.Key, line = []byte(key), value
	}
	r.Value = []byte(line)
	return r, nil
}

// decodeRecord is the inverse of encodeRecord, without the partition.
func decodeRecord(line string) (r client.Record, err error) {
	var fields map[string]json.RawMessage
	if json.Unmarshal([]byte(line), &fields) != nil || fields == nil || strings.ToValidUTF8(line, "") != line {
		return r, errors.New(`expected one UTF-8 JSON object, such as {"key": "k", "value": "v"}`)
	}
	delete(fields, "partition")
	var members []string
	for name, value := range fields { // json.Marshal would reformat a JSON value
		members = append(members, fmt.Sprintf("%q:%s", name, value))
	}
	err = r.UnmarshalJSON([]byte("{" + strings.Join(members, ",") + "}"))
	return r, err
}
