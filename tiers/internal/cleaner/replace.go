package cleaner

// A round decides everything before it rewrites anything (EC1), and the replaced values of a tiered
// partition may fit neither in memory nor on disk. The marks therefore record only which records are
// replaced, and the rewrite calls the policy again for those. The host has checked by then that each
// replacement depends only on its own record. A digest catches a policy that still answers differently,
// before its segment is installed.

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// replacements marks the replaced records of a segment, with the input that the segment lacks.
type replacements struct {
	at, superseded bitset
	newer          []uint32 // by position; missing elements are 0
	growth         int64    // bytes by which the records can grow, at most

	decided, written tally
}

// tally identifies a set of replacements, in any order.
type tally struct {
	count  int64
	digest uint64
}

func (t *tally) add(offset tiers.Offset, c *plugins.Replacement) {
	var d xxhash.Digest
	d.ResetWithSeed(uint64(offset))
	write := func(b []byte) {
		var size [4]byte
		binary.LittleEndian.PutUint32(size[:], uint32(len(b)))
		_, _ = d.Write(size[:]) // it never fails
		_, _ = d.Write(b)
	}
	write(c.Value)
	for _, h := range c.Headers {
		write([]byte(h.Key))
		write(h.Value)
	}
	t.count++
	t.digest += d.Sum64()
}

// repeater is a policy that can skip its checks for records that it has already decided.
type repeater interface {
	Repeat(*plugins.Batch) ([]plugins.Verdict, error)
}

type repeating struct{ repeater }

func (r repeating) Compact(b *plugins.Batch) ([]plugins.Verdict, error) { return r.Repeat(b) }

func (m *replacements) add(position int, rec *plugins.Record, growth int) {
	m.at.set(position)
	m.growth += int64(max(growth, 0))
	if rec.Superseded {
		m.superseded.set(position)
	}
	if rec.Newer > 0 {
		m.newer = append(m.newer, make([]uint32, max(0, position+1-len(m.newer)))...)
		m.newer[position] = rec.Newer
	}
}

// replacement returns the content of a record after a verdict, or nil if it does not change.
func replacement(rec *plugins.Record, v plugins.Verdict) *plugins.Replacement {
	if v.Drop || v.Replace == nil {
		return nil
	}
	change := rec.Change(*v.Replace)
	if change == nil {
		return nil
	}
	return content(new(rec.With(change)))
}

func content(rec *plugins.Record) *plugins.Replacement {
	return &plugins.Replacement{Value: rec.Value, SetHeaders: true, Headers: rec.Headers}
}

func sameContent(a, b *plugins.Replacement) bool {
	return plugins.Verdict{Replace: a}.Equal(plugins.Verdict{Replace: b})
}

// encodedSize bounds the size of a value and headers in a record batch.
func encodedSize(c *plugins.Replacement) int {
	const lengths = 10
	n := len(c.Value)
	for _, h := range c.Headers {
		n += lengths + len(h.Key) + len(h.Value)
	}
	return n
}

func recordHeaders(headers []plugins.Header) []batch.RecordHeader {
	out := make([]batch.RecordHeader, len(headers))
	for i, h := range headers {
		out[i] = batch.RecordHeader(h)
	}
	return out
}

// markReplacement records the replacement, if any, in the verdict of c.
func (d *decider) markReplacement(c *candidate, rec *plugins.Record) error {
	after := replacement(rec, *c.Verdict)
	if after == nil || c.Cause.Drops() {
		return nil
	}
	if err := d.log.checkReplacement(rec, after); err != nil {
		return err
	}
	c.Before, c.After = content(rec), after
	d.current.replaced.add(c.position, rec, encodedSize(after)-encodedSize(c.Before))
	d.current.replaced.decided.add(rec.Offset, after)
	d.Replaced++
	return nil
}

// checkReplacement rejects a replacement that the log cannot carry out, or that would change which
// record survives.
func (l *Log) checkReplacement(rec *plugins.Record, after *plugins.Replacement) error {
	rank := func(headers []plugins.Header) int64 {
		return l.Survivor.rank(&batch.Record{Headers: recordHeaders(headers)})
	}
	switch {
	case l.Replicated:
		return ErrUntiered(l.Name.String(), "replace records")
	case !l.Uncompacted && rec.Value == nil && after.Value != nil:
		return plugins.Fail(plugins.Output, "offset %d: the policy gives a tombstone a value", rec.Offset)
	case l.Survivor.Header != "" && rank(rec.Headers) != rank(after.Headers):
		return plugins.Fail(plugins.Output,
			"offset %d: the policy changes the header %q, which selects the survivor", rec.Offset, l.Survivor.Header)
	}
	return nil
}

// ErrUntiered returns the error for a change that the replicas of an untiered partition cannot make
// together.
func ErrUntiered(place, change string) error {
	return tiers.E(tiers.InvalidConfig, change+" in", place,
		"the topic has several replicas and no remote storage: set remote.storage.enable=true")
}

// replace applies the replacements to w.kept, the surviving records of a batch. positions has their
// positions in the segment.
func (w *groupWriter) replace(m *replacements, positions []int, inTxn bool) error {
	input := w.input[:0]
	var targets []*batch.Record
	for i, position := range positions {
		if !m.at.has(position) {
			continue
		}
		rec := &w.kept[i]
		in := plugins.Record{
			Offset: rec.Offset, Timestamp: rec.Timestamp, Superseded: m.superseded.has(position), InTxn: inTxn,
			Key: rec.Key, Value: rec.Value,
		}
		if position < len(m.newer) {
			in.Newer = m.newer[position]
		}
		for _, h := range rec.Headers {
			in.Headers = append(in.Headers, plugins.Header(h))
		}
		input, targets = append(input, in), append(targets, rec)
	}
	w.input = input
	if len(input) == 0 {
		return nil
	}
	policy := w.log.Policy
	if r, ok := policy.(repeater); ok {
		policy = repeating{r}
	}
	verdicts, err := invoke(policy, w.nextCall(input))
	if err != nil {
		return err
	}
	for i, rec := range targets {
		after := replacement(&input[i], verdicts[i])
		if after == nil {
			return plugins.Fail(plugins.Output,
				"offset %d: the policy replaced the record in one call and not in another; "+
					"a verdict must depend only on its record and the policy's settings", rec.Offset)
		}
		if err := w.log.checkReplacement(&input[i], after); err != nil {
			return err
		}
		rec.Value, rec.Headers = after.Value, recordHeaders(after.Headers)
		m.written.add(rec.Offset, after)
	}
	if m.written.count == m.decided.count && m.written != m.decided {
		return plugins.Fail(plugins.Output,
			"at or before offset %d: the policy replaced a record differently in two calls; "+
				"a verdict must depend only on its record and the policy's settings", input[len(input)-1].Offset)
	}
	return nil
}
