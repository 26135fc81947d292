package abi

import (
	"encoding/binary"
	"errors"

	"github.com/strandline-io/strandline/plugins"
)

// Replacements collects a module's calls of replace_value, replace_headers and edit_field during one
// batch. A later call for a record overrides an earlier one of the same function and field.
type Replacements struct {
	Records []plugins.Record

	changes []plugins.Replacement // by record; nil before the first call
	edits   []plugins.FieldEdit   // room for the first edit of each record
}

// SetValue records a copy of the new value of record i.
func (p *Replacements) SetValue(i uint32, value []byte) error {
	change, err := p.at(i, len(value))
	if err == nil {
		change.Value = append([]byte{}, value...) // never nil
	}
	return err
}

// SetHeaders records a copy of the new headers of record i, which are encoded as in the input.
func (p *Replacements) SetHeaders(i uint32, encoded []byte) error {
	change, err := p.at(i, len(encoded))
	if err != nil {
		return err
	}
	if change.Headers, err = readHeaders(append([]byte{}, encoded...)); err != nil {
		return plugins.Fail(plugins.Output, "offset %d: %w", p.Records[i].Offset, err)
	}
	change.SetHeaders = true
	return nil
}

// at checks the size before anything is copied, which bounds the host's memory.
func (p *Replacements) at(i uint32, size int) (*plugins.Replacement, error) {
	if uint64(i) >= uint64(len(p.Records)) {
		return nil, plugins.Fail(plugins.Output, "the policy replaced record %d of a batch of %d", i, len(p.Records))
	}
	if err := p.Records[i].CheckGrowth(size); err != nil {
		return nil, plugins.Fail(plugins.Output, "offset %d: %w", p.Records[i].Offset, err)
	}
	if p.changes == nil {
		p.changes = make([]plugins.Replacement, len(p.Records))
	}
	return &p.changes[i], nil
}

// AddTo adds the replacements to the verdicts, except for dropped records and unchanged content.
func (p *Replacements) AddTo(verdicts []plugins.Verdict) {
	for i := range p.changes {
		change, v := &p.changes[i], &verdicts[i]
		if v.Drop {
			continue
		}
		v.Replace = nil
		if change.Value != nil || change.SetHeaders {
			v.Replace = p.Records[i].Change(*change)
		}
		if v.Replace == nil && len(change.Edits) > 0 { // only the codec knows their effect
			*change = plugins.Replacement{Edits: change.Edits}
			v.Replace = change
		}
	}
}

func readHeaders(rest []byte) (headers []plugins.Header, _ error) {
	le := binary.LittleEndian
	truncated := errors.New("the policy's replacement headers are truncated")
	for len(rest) > 0 {
		if len(rest) < 2 || len(rest) < 2+int(le.Uint16(rest))+4 {
			return nil, truncated
		}
		key := rest[2:][:le.Uint16(rest)]
		size := le.Uint32(rest[2+len(key):])
		if rest = rest[2+len(key)+4:]; uint64(size) > uint64(len(rest)) {
			return nil, truncated
		}
		headers, rest = append(headers, plugins.Header{Key: string(key), Value: rest[:size:size]}), rest[size:]
	}
	return headers, nil
}
