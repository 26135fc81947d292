// This policy overwrites one top-level field of JSON values once their records are old enough.
package main

import (
	"bytes"
	"encoding/json"
	"errors"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

const redacted = 1 // an index into "reasons" in policy.json

const placeholder = `"REDACTED"`

type policy struct {
	Field string `json:"field"`
	AgeMs int64  `json:"age_ms"`
}

func init() { tlp.Compaction(&policy{Field: "email", AgeMs: 30 * 86_400_000}) }

func main() {} // required by Go, never called

func (p *policy) Valid() error {
	if p.AgeMs < 0 {
		return errors.New("age_ms must not be negative")
	}
	return nil
}

func (p *policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		switch {
		case r.Timestamp < 0 || b.Now-r.Timestamp < p.AgeMs: // of unknown age, or recent
		case r.Has(tlp.ValueCut):
			tlp.Log(tlp.Warn, "a value is too long to redact")
		default:
			if value, changed := p.redact(b.Value(r)); changed {
				tlp.ReplaceValue(out, i, value, redacted)
			}
		}
	}
	return nil
}

// redact leaves a value unchanged if it is not a JSON object or is already redacted. The other fields
// stay raw, so that large numbers keep their digits.
func (p *policy) redact(value []byte) (_ []byte, changed bool) {
	var fields map[string]json.RawMessage
	if json.Unmarshal(value, &fields) != nil || fields[p.Field] == nil || string(fields[p.Field]) == placeholder {
		return value, false
	}
	fields[p.Field] = json.RawMessage(placeholder)
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false) // escapes could make the value six times as long
	err := encoder.Encode(fields)
	return bytes.TrimSpace(text.Bytes()), err == nil
}
