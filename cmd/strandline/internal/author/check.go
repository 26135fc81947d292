package author

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/plugins/rules"
	"github.com/strandline-io/strandline/wasm"
)

// Host runs policies with the capabilities and limits of a node.
type Host struct {
	*wasm.Host
	Grant plugins.Granted
	// Warn, if set, receives what does not fail a case but would surprise its author on a node.
	Warn func(string)
	// Mute, if set, is called with true before calls whose input is not the author's, and with false after them.
	Mute func(bool)
	// DataSet is given to a policy that needs one.
	DataSet plugins.DataSet
	// Format and Schemas decode the values for a policy with fields. The default is JSON without schemas.
	Format  field.Format
	Schemas field.Lookup

	shared *wasm.Module // see Share
}

// task is a run with the codec of its fields.
type task struct {
	*wasm.Run
	fields *rules.Fields
}

// warnUndecoded reports the records that the policy did not see, or whose edits were impossible.
func (h Host) warnUndecoded(t task) {
	if r := t.fields.RuleReport(); r.Undecoded > 0 {
		h.warnf("the policy left %s unchanged that it could not decode; first, offset %d: %s",
			human.Count(r.Undecoded, "record"), r.UndecodedOffset, r.UndecodedCause)
	}
}

func (h Host) codec(m plugins.Manifest) (*rules.Fields, error) {
	paths, err := rules.PathsOf(m)
	return paths.Codec(field.NewDecoder(cmp.Or(h.Format, field.JSON), h.Schemas)).For(m), err
}

// rank marks the records that are not the last of their group, if the policy thins.
func (h Host) rank(ctx context.Context, m plugins.Manifest, batches ...*plugins.Batch) error {
	set := rules.None()
	if err := set.AddModule(m); err != nil {
		return err
	}
	in := rules.Inputs{Decoder: field.NewDecoder(cmp.Or(h.Format, field.JSON), h.Schemas)}
	return set.Begin(ctx, in).RankSample(batches...)
}

// begin starts a task. A lookup fails unless the policy has declared its data set, as on a node.
func (h Host) begin(ctx context.Context, p *wasm.Policy) (t task, err error) {
	if h.DataSet != nil && !p.Manifest.Needs.DataSet {
		return t, errors.New("the policy was given a data set, but it calls neither InDataSet nor Lookup, " +
			"or policy.json sets needs.dataset to false")
	}
	if _, valued := h.DataSet.(plugins.ValuedDataSet); valued && !p.Manifest.Needs.DataSetValues {
		return t, errors.New("the policy was given a data set with values, but it does not call Lookup, " +
			"or policy.json sets needs.dataset_values to false")
	}
	if t.fields, err = h.codec(p.Manifest); err != nil {
		return t, err
	}
	if t.Run, err = p.Begin(ctx); err == nil {
		t.UseDataSet(h.DataSet)
		t.UseFields(t.fields)
	}
	return t, err
}

func (h Host) warnf(format string, args ...any) {
	if h.Warn != nil {
		h.Warn(fmt.Sprintf(format, args...))
	}
}

func (h Host) mute(on bool) {
	if h.Mute != nil {
		h.Mute(on)
	}
}

// Share returns a host on which every Check uses one compiled copy of module, until release. Loading a
// module takes much longer than a test case.
func (h Host) Share(ctx context.Context, module []byte) (_ Host, release func()) {
	m, err := h.Compile(ctx, wasm.Source{Module: module, Grant: h.Grant})
	if err != nil { // each case reports it, unless it expects that error
		return h, func() {}
	}
	h.shared = m
	return h, m.Close
}

func (h Host) load(ctx context.Context, module, settings []byte) (*wasm.Policy, error) {
	load := func() (*wasm.Policy, error) {
		if h.shared != nil {
			return h.shared.With(ctx, settings)
		}
		return h.Load(ctx, wasm.Source{Module: module, Config: settings, Grant: h.Grant})
	}
	h.mute(true)
	p, err := load()
	h.mute(false)
	if err != nil && h.Mute != nil { // the log of a failing self-test helps to find the cause
		return load()
	}
	return p, err
}

// Check runs a test case against a module. An error describes a fault in the policy or the case.
//
// It also checks that the policy is deterministic, rejects an output buffer that is too small,
// accepts empty input, ignores bytes after its input and uses at most a third of its fuel.
func Check(ctx context.Context, h Host, module []byte, c Case) error {
	settings, err := json.Marshal(c.Settings)
	if err != nil {
		return fmt.Errorf("settings cannot be converted to JSON: %w", err)
	}
	if c.Settings == nil {
		settings = nil
	}
	if c.DataSet.DataSet != nil {
		h.DataSet = c.DataSet.DataSet
	}
	p, err := h.load(ctx, module, settings)
	if err == nil {
		if h.shared == nil {
			defer p.Close()
		}
		t := trial{Policy: p, ctx: ctx, host: h}
		if len(c.Records) > 0 || len(c.Segments) == 0 && !p.Manifest.Decides(plugins.Retention) {
			err = t.compaction(&c)
		} else {
			err = t.retention(&c)
		}
	}
	switch {
	case c.Error == "":
		return err
	case err == nil:
		return fmt.Errorf("the policy succeeded, but the case expects the error %s", c.Error)
	case !strings.Contains(err.Error(), c.Error):
		return fmt.Errorf("the case expects the error %s, but the policy failed differently: %w", c.Error, err)
	}
	return nil
}

// trial is a policy under test.
type trial struct {
	*wasm.Policy
	ctx  context.Context
	host Host
}

func (t trial) retention(c *Case) error {
	pass, err := c.passFor(t.Manifest)
	if err != nil {
		return err
	}
	var ds []plugins.Decision
	err = t.with(func(r *wasm.Run) (err error) {
		ds, err = r.Retain(pass)
		return err
	})
	if err != nil {
		return err
	}
	var wrong []error
	want, err := words(c.Expect, len(ds), plugins.Keep.String(), []string{"offload", "drop-local", "expire", "pin-local", "compact"})
	if err != nil {
		return err
	}
	for i, d := range ds {
		if d.Action.String() != want[i] {
			wrong = append(wrong, fmt.Errorf("segment %d: the policy decided %s%s, expected %s", i, d.Action, t.reason(d.Reason), want[i]))
		}
	}
	if wrong = append(wrong, c.Envelope.check(pass, ds)); c.Envelope == nil {
		t.warnBlocked(pass, ds)
	}
	input, err := abi.AppendPass(nil, pass)
	if err != nil {
		return err
	}
	none := *pass
	none.Segments = nil
	empty, err := abi.AppendPass(nil, &none)
	if err != nil {
		return err
	}
	return errors.Join(append(wrong, t.checkRequirements(
		request{plugins.Retention, input, abi.DecisionsSize(len(ds)), len(ds), 0},
		request{plugins.Retention, empty, abi.DecisionsSize(0), 0, 0}))...)
}

// warnBlocked reports the decisions that a node blocks whatever the topic's settings are.
func (t trial) warnBlocked(pass *plugins.Pass, ds []plugins.Decision) {
	_, cuts := plugins.Envelope{Percent: 100}.Clamp(pass, pass, ds, 0)
	for len(cuts) > 0 {
		first := cuts[0]
		var indexes []string
		cuts = slices.DeleteFunc(cuts, func(c plugins.Cut) bool {
			same := c.Rule == first.Rule && c.Action == first.Action
			if same {
				i := slices.IndexFunc(pass.Segments, func(s plugins.Segment) bool { return s.Base == c.Base })
				indexes = append(indexes, strconv.Itoa(i))
			}
			return same
		})
		t.host.warnf("a node will not carry out %s for %s %s, because %s; if you expect that, add it to envelope.cut.%s",
			first.Action, human.Plural(len(indexes), "segment", "segments"),
			human.Abridge(strings.Join(indexes, ", ")), first.Rule.Words(), string(first.Rule))
	}
}

// warnHidden reports the headers of a failed case that the manifest hides from the policy. The advice is
// conditional, because the SDK logs only the reads of hidden values.
func (t trial) warnHidden(records []plugins.Record) {
	hasHeaders := func(r plugins.Record) bool { return len(r.Headers) > 0 }
	if t.Manifest.Needs.Headers || !slices.ContainsFunc(records, hasHeaders) {
		return
	}
	missing := `the capability "read_headers"`
	if t.Manifest.Asks(plugins.MayReadHeaders) { // the build did not derive the need from it
		missing = `"needs": {"headers": true}`
	}
	t.host.warnf("if the policy reads headers, it sees none, because policy.json lacks %s", missing)
}

func (t trial) compaction(c *Case) error {
	batch := c.batch()
	if err := t.host.rank(t.ctx, t.Manifest, batch); err != nil {
		return err
	}
	var vs []plugins.Verdict
	err := t.with(func(r *wasm.Run) (err error) {
		vs, err = r.Compact(batch)
		return err
	})
	if err != nil {
		return err
	}
	want, err := words(c.Expect, len(vs), "keep", []string{"drop", "replace"})
	if err != nil {
		return err
	}
	var wrong []error
	for i, after := range c.replacements() {
		if err := t.checkVerdict(batch.Records[i], vs[i], want[i], after); err != nil {
			wrong = append(wrong, fmt.Errorf("record %d: %w", i, err))
		}
	}
	if len(wrong) > 0 {
		t.warnHidden(batch.Records)
	}
	if err := t.addFields(batch); err != nil {
		return err
	}
	show := abi.ShowOf(t.Manifest)
	input, err := abi.AppendBatch(nil, batch, show)
	if err != nil {
		return err
	}
	none := *batch
	none.Records = nil
	empty, err := abi.AppendBatch(nil, &none, show)
	if err != nil {
		return err
	}
	payload := len(input) - abi.BatchSize(&plugins.Batch{Topic: batch.Topic, Records: make([]plugins.Record, len(vs))}, show)
	return errors.Join(append(wrong, t.checkRequirements(
		request{plugins.Compaction, input, abi.VerdictsSize(len(vs), true), len(vs), payload},
		request{plugins.Compaction, empty, abi.VerdictsSize(0, true), 0, 0}))...)
}

// addFields gives the records of a batch their fields, if the policy has any.
func (t trial) addFields(b *plugins.Batch) error {
	codec, err := t.host.codec(t.Manifest)
	if err != nil || len(t.Manifest.Fields) == 0 {
		return err
	}
	return codec.Read(b.Records, true)
}

// checkVerdict compares a verdict with the expected decision and, if after is set, the expected content.
func (t trial) checkVerdict(r plugins.Record, v plugins.Verdict, want string, after *plugins.Replacement) error {
	if after != nil && want == "keep" {
		want = "replace"
	}
	got, text := r.With(v.Replace), ""
	if decision(v) != want {
		text = fmt.Sprintf("the policy decided %s%s, expected %s\n", decision(v), t.reason(v.Reason), want) +
			Difference(r, got, "before", "after")
	} else if after != nil {
		got.Headers = slices.SortedStableFunc(slices.Values(got.Headers), func(a, b plugins.Header) int {
			return strings.Compare(a.Key, b.Key) // a case's headers have no order
		})
		if text = Difference(got, r.With(after), "produced", "expected"); text != "" {
			text = "the policy's replacement is not the expected one\n" + text
		}
	}
	if text == "" {
		return nil
	}
	return errors.New(strings.TrimSuffix(text, "\n"))
}

// request is the encoded input of one call.
type request struct {
	kind       plugins.Kind
	input      []byte
	outputSize int
	items      int
	payload    int // bytes of keys, values and headers
}

// checkRequirements checks the requirements that apply to every policy.
func (t trial) checkRequirements(q, empty request) error {
	t.host.mute(true)
	defer t.host.mute(false)
	want, fuel, err := t.put(q)
	if err != nil {
		return err
	}
	var wrong []error
	if got, _, err := t.put(q); err != nil || !bytes.Equal(got, want) {
		wrong = append(wrong, requirementError("the policy is not deterministic: a second instance returned different output", err))
	}
	short := q
	short.outputSize--
	if _, _, err := t.put(short); !errors.Is(err, abi.TooSmall) {
		wrong = append(wrong, requirementError(fmt.Sprintf("the policy must return status %d when its output buffer is too small", abi.TooSmall), err))
	}
	if _, _, err := t.put(empty); err != nil {
		wrong = append(wrong, fmt.Errorf("the policy failed on empty input: %w", err))
	}
	padded := q
	padded.input = append(bytes.Clone(q.input), "something else"...)
	if got, _, err := t.put(padded); err != nil || !bytes.Equal(got, want) {
		wrong = append(wrong, requirementError("the policy reads past the end of its input: trailing bytes change its output", err))
	}
	limits := t.host.Grant.Limits
	limit := limits.FuelFor(q.items) + int64(q.payload)*limits.FuelPerByte
	return errors.Join(append(wrong, checkMargin(fuel, limit))...)
}

func requirementError(what string, err error) error {
	if err == nil {
		return errors.New(what)
	}
	return fmt.Errorf("%s: %w", what, err)
}

// put invokes a new instance and also returns the fuel used.
func (t trial) put(q request) (output []byte, fuel int64, err error) {
	r, err := t.host.begin(t.ctx, t.Policy)
	if err != nil {
		return nil, 0, err
	}
	output, err = r.Put(q.kind, q.input, q.outputSize)
	return output, r.Close().Fuel, err
}

func (t trial) with(invoke func(*wasm.Run) error) error {
	r, err := t.host.begin(t.ctx, t.Policy)
	if err != nil {
		return err
	}
	defer r.Close()
	defer t.host.warnUndecoded(r)
	return invoke(r.Run)
}

func (t trial) reason(i uint16) string {
	if int(i) >= len(t.Manifest.Reasons) {
		return ""
	}
	return " (" + t.Manifest.Reasons[i] + ")"
}

// words returns the expected result of each item.
func words(expect map[string]places, n int, otherwise string, known []string) ([]string, error) {
	out := slices.Repeat([]string{otherwise}, n)
	for _, word := range slices.Sorted(maps.Keys(expect)) {
		if word != otherwise && !slices.Contains(known, word) {
			return nil, fmt.Errorf("unknown expected result %q: use %s or %s", word, strings.Join(known, ", "), otherwise)
		}
		for _, i := range expect[word] {
			if i >= n {
				return nil, fmt.Errorf("expected result %s: index %d is out of range; the last index is %d", word, i, n-1)
			}
			if out[i] != otherwise {
				return nil, fmt.Errorf("the test case's segment or record at index %d has two expected results, %s and %s; list it only once", i, out[i], word)
			}
			out[i] = word
		}
	}
	return out, nil
}

// check compares the blocked decisions with the case's expectation.
func (e *Envelope) check(pass *plugins.Pass, ds []plugins.Decision) error {
	if e == nil {
		return nil
	}
	limits := plugins.Envelope{
		MinAge: e.MinAge.Duration, MinBytes: int64(e.MinBytes), LocalBytes: int64(e.LocalBytes), Percent: or(e.Percent, 100),
	}
	_, cuts := limits.Clamp(pass, pass, ds, 0)
	got := slices.Repeat([]string{"nothing"}, len(ds))
	for _, c := range cuts {
		i := slices.IndexFunc(pass.Segments, func(s plugins.Segment) bool { return s.Base == c.Base })
		got[i] = string(c.Rule)
	}
	want, err := words(e.Cut, len(ds), "nothing", []string{"ER2", "ER3", "ER4", "ER5", "ER6", "ER7"})
	if err != nil {
		return fmt.Errorf("envelope: %w", err)
	}
	var wrong []error
	for i := range got {
		if got[i] != want[i] {
			cause := got[i]
			if words := plugins.Rule(cause).Words(); words != cause {
				cause += " (" + words + ")"
			}
			wrong = append(wrong, fmt.Errorf("segment %d: the policy's action %s is blocked by %s, but the test case expects it to be blocked by %s", i, ds[i].Action, cause, want[i]))
		}
	}
	return errors.Join(wrong...)
}
