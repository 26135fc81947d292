package wasm

import (
	"errors"
	"math"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
	"github.com/strandline-io/strandline/tiers"
)

// callBytes limits the keys, values and headers of one call. A larger record is passed alone.
const callBytes = 256 << 10

// parts is how a run divides batches into calls. A verdict must not depend on the other records of
// its batch, which the self-test checks, so the host is free to choose the calls.
type parts struct {
	input int    // bytes per call, since one ran out of time or memory; 0 if none has
	extra uint32 // calls beyond one per batch, by which later sequence numbers shift
}

// next returns the number of leading records that form the next call, and their payload.
func (p parts) next(records []plugins.Record, show abi.Show) (n, payload int) {
	header := abi.BatchSize(&plugins.Batch{}, show)
	entry := abi.BatchSize(&plugins.Batch{Records: make([]plugins.Record, 1)}, show) - header
	for ; n < len(records); n++ {
		more := payload + abi.BatchSize(&plugins.Batch{Records: records[n : n+1]}, show) - header - entry
		if n > 0 && (more > callBytes || p.input > 0 && more+(n+1)*entry > p.input) {
			break
		}
		payload = more
	}
	return n, payload
}

// Compact implements plugins.Compactor. It divides the batch into calls that fit the policy's time
// and memory limits. A call that exceeds one is repeated in a new instance with half of its
// input, so these limits fail a policy only if a single record exceeds them. Fuel grows with the
// input, so a call that runs out of it is not repeated.
//
// Each replacement differs from its record and depends on no other record, and the policy would keep
// the result unchanged.
func (r *Run) Compact(b *plugins.Batch) ([]plugins.Verdict, error) {
	r.until = math.MaxInt64
	b, verdicts, err := r.decide(b, false)
	if err != nil || !r.policy.Manifest.Asks(plugins.MayReplace) {
		return verdicts, err
	}
	if err := r.checkReplacements(b, verdicts); err != nil {
		return nil, err
	}
	return verdicts, nil
}

// compact hides the superseded records from a module that leaves them to the host, and drops them. It
// also hides the records whose fields could not be read, and keeps them.
func (r *Run) compact(b *plugins.Batch, recheck bool) ([]plugins.Verdict, error) {
	m := &r.policy.Manifest
	hidden := func(rec plugins.Record) bool {
		return m.DropSuperseded && rec.Superseded || len(rec.Fields) < len(m.Fields)
	}
	if !slices.ContainsFunc(b.Records, hidden) {
		return r.compactInParts(b, recheck)
	}
	shown := *b
	shown.Records = slices.DeleteFunc(slices.Clone(b.Records), hidden)
	var decided []plugins.Verdict
	if len(shown.Records) > 0 {
		var err error
		if decided, err = r.compactInParts(&shown, recheck); err != nil {
			return nil, err
		}
	}
	verdicts := make([]plugins.Verdict, len(b.Records))
	for i, rec := range b.Records {
		if hidden(rec) {
			verdicts[i] = plugins.Verdict{Drop: m.DropSuperseded && rec.Superseded, Reason: plugins.NoReason}
		} else {
			verdicts[i], decided = decided[0], decided[1:]
		}
	}
	return verdicts, nil
}

func (r *Run) compactInParts(b *plugins.Batch, recheck bool) ([]plugins.Verdict, error) {
	show := abi.ShowOf(r.policy.Manifest)
	var all []plugins.Verdict
	for rest := b.Records; ; {
		n, payload := r.parts.next(rest, show)
		part, wasUsed := *b, r.inst != nil
		part.Records, part.Seq = rest[:n], b.Seq+r.parts.extra
		if n < len(rest) {
			part.Flags &^= plugins.BatchLast
		}
		verdicts, err := r.compactPart(&part, show, payload, recheck)
		outOfMemory := errors.Is(err, errOutOfMemory)
		switch {
		case err == nil && n == len(b.Records):
			return verdicts, nil
		case err == nil:
			if all, rest = append(all, verdicts...), rest[n:]; len(rest) == 0 {
				return all, nil
			}
			r.parts.extra++
		case n > 1 && (outOfMemory || plugins.ClassOf(err) == plugins.Deadline):
			r.parts.input = abi.BatchSize(&plugins.Batch{Records: part.Records}, show) / 2
		case outOfMemory && wasUsed: // earlier calls may have leaked or fragmented the memory
		case n == 0:
			return nil, err
		default:
			return nil, r.locate(part, show, err)
		}
	}
}

// partCall is the state of a call of tlp_compaction. A run reuses one, because checkIndependence makes a call for
// each record, which would otherwise spend most of its time on allocations.
type partCall struct {
	manifest     *plugins.Manifest
	batch        plugins.Batch
	show         abi.Show
	replacements abi.Replacements
	until        int64
	verdicts     []plugins.Verdict

	inModule    batchCall
	write, read func([]byte) error // encode and decode, bound once
}

func newPartCall(m *plugins.Manifest) *partCall {
	c := &partCall{manifest: m}
	c.inModule = batchCall{replacements: &c.replacements, until: &c.until}
	c.write, c.read = c.encode, c.decode
	return c
}

func (c *partCall) explains() bool { return c.batch.Flags&plugins.BatchExplain != 0 }

func (c *partCall) encode(dst []byte) error {
	_, err := abi.AppendBatch(dst, &c.batch, c.show)
	return err
}

func (c *partCall) decode(out []byte) (err error) {
	if c.verdicts, err = abi.ReadVerdicts(out, len(c.batch.Records), c.explains()); err != nil {
		return err
	}
	c.replacements.AddTo(c.verdicts)
	return c.manifest.CheckVerdicts(&c.batch, c.verdicts)
}

func (r *Run) compactPart(b *plugins.Batch, show abi.Show, payload int, recheck bool) ([]plugins.Verdict, error) {
	if r.call == nil {
		r.call = newPartCall(&r.policy.Manifest)
	}
	c := r.call
	c.batch, c.show, c.inModule.recheck = *b, show, recheck
	c.replacements, c.until, c.verdicts = abi.Replacements{Records: b.Records}, 0, nil
	err := r.invoke(request{
		kind: plugins.Compaction, about: tiers.TopicPartition{Topic: b.Topic, Partition: b.Partition},
		now: b.Now, seed: b.Seed, items: len(b.Records), payload: payload,
		in: abi.BatchSize(b, show), out: abi.VerdictsSize(len(b.Records), c.explains()),
		batch: &c.inModule, write: c.write, read: c.read,
	})
	if err == nil && !recheck {
		r.until = min(r.until, c.until)
	}
	return c.verdicts, err
}
