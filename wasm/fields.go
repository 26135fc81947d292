package wasm

// A module with fields never parses a value. The run has its codec read the fields before the calls,
// and apply the module's edits after them. A record that the codec cannot decode is hidden from the
// module and kept, because the module would take its fields for missing.

import (
	"slices"

	"github.com/tetratelabs/wazero/api"

	"github.com/strandline-io/strandline/plugins"
)

// UseFields sets the codec of a policy whose manifest lists fields. Without one, its calls fail. With
// one, a replacement is valid only until the next call.
func (r *Run) UseFields(codec plugins.FieldCodec) { r.codec = codec }

func editField(s *session, mem api.Memory, stack []uint64) {
	to := s.inBatch("edited a field").replacements
	content := s.read(mem, uint32(stack[3]), uint32(stack[4]))
	if len(content) > 0 {
		s.pay(int64(len(content)))
	}
	if to == nil {
		return
	}
	if err := to.EditField(uint32(stack[0]), uint32(stack[1]), uint32(stack[2]), content); err != nil {
		panic(err)
	}
}

// decide returns the verdicts for a batch with the edits applied, and the batch with its fields. That
// batch is valid until the next call.
func (r *Run) decide(b *plugins.Batch, recheck bool) (*plugins.Batch, []plugins.Verdict, error) {
	if len(r.policy.Manifest.Fields) == 0 {
		verdicts, err := r.compact(b, recheck)
		return b, verdicts, err
	}
	if r.codec == nil {
		return nil, nil, plugins.Fail(plugins.Config, "the policy reads fields, but its host provides none")
	}
	read := *b
	r.withFields = append(r.withFields[:0], b.Records...)
	read.Records = r.withFields
	if r.policy.Manifest.DropSuperseded {
		for i := range read.Records {
			if rec := &read.Records[i]; rec.Superseded { // it is neither decoded nor counted
				rec.Value = nil
			}
		}
	}
	if err := r.codec.Read(read.Records, recheck); err != nil {
		return nil, nil, err
	}
	verdicts, err := r.compact(&read, recheck)
	for i := range verdicts {
		change := verdicts[i].Replace
		if change == nil || len(change.Edits) == 0 {
			continue
		}
		var ok bool
		if change.Value, ok = r.codec.Edit(i, change.Edits); !ok || change.Value == nil && !change.SetHeaders {
			verdicts[i].Replace = nil
		}
	}
	return &read, verdicts, err
}

// missingFields is the codec of the self-test. Every value lacks all fields, as a tombstone does.
type missingFields int

func (n missingFields) Read(records []plugins.Record, _ bool) error {
	fields := slices.Repeat([]plugins.Field{{Kind: plugins.FieldMissing}}, int(n))
	for i := range records {
		records[i].Fields = fields
	}
	return nil
}

func (missingFields) Edit(int, []plugins.FieldEdit) (value []byte, ok bool) { return nil, true }
