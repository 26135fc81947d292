// This policy redacts the field that policy.json lists, once a record is old enough.
package main

import (
	"errors"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

const (
	emailField = 0 // an index into "fields" in policy.json
	redacted   = 1 // an index into "reasons"
)

type policy struct {
	AgeMs int64 `json:"age_ms"`
}

func init() { tlp.Compaction(&policy{AgeMs: 30 * 86_400_000}) }

func main() {} // required by Go, never called

func (p *policy) Valid() error {
	if p.AgeMs < 0 {
		return errors.New("age_ms must not be negative")
	}
	return nil
}

func (p *policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		if r.Timestamp >= 0 && b.Now-r.Timestamp >= p.AgeMs {
			tlp.RedactField(out, i, emailField, redacted) // no effect if it is absent or already redacted
		}
	}
	return nil
}
