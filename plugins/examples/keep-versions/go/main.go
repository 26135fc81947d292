// This policy keeps the last few versions of each key, three by default.
package main

import (
	"errors"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

const tooOld = 1 // an index into "reasons" in policy.json

type policy struct {
	Versions uint32 `json:"versions"`
}

func init() { tlp.Compaction(&policy{Versions: 3}) }

func main() {} // required by Go, never called

func (p *policy) Valid() error {
	if p.Versions < 1 {
		return errors.New("versions must be at least 1")
	}
	return nil
}

func (p *policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		if b.Newer(r) >= p.Versions {
			out.Drop(i, tooOld)
		}
	}
	return nil
}
