// This policy uses ordinary libraries, or much time or memory, as its setting says. It drops the
// records whose value has a "deleted" field.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"regexp"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

type policy struct {
	Do string `json:"do"`
}

var (
	pattern = regexp.MustCompile(`(?i)[a-z0-9._%+-]+@[a-z0-9.-]+\.[a-z]{2,}|"deleted"`)
	held    [][]byte
	spins   int
)

func init() { tlp.Compaction(&policy{}) }

func main() {}

func (*policy) Valid() error { return nil }

func (p *policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	if b.Topic() == "self-test" {
		return nil
	}
	if p.Do != "leak" {
		held = nil
	}
	if last := b.BaseOffset + int64(b.Record(b.Len()-1).OffsetDelta); (b.Flags&tlp.LastBatch != 0) != (last+1 == b.CleanBefore) {
		return errors.New("the wrong batch is marked as the last")
	}
	for i, r := range b.Records() {
		if p.drops(b.Value(r)) {
			out.Drop(i, 2)
		}
	}
	return nil
}

func (p *policy) drops(value []byte) bool {
	switch p.Do {
	case "json":
		var tree map[string]any
		return json.Unmarshal(value, &tree) == nil && tree["deleted"] == true
	case "regexp":
		return pattern.Match(value)
	case "memory", "leak":
		held = append(held, make([]byte, 1<<20))
	case "time":
		for range 50_000 {
			spins++
		}
	case "bomb":
		for {
			held = append(held, make([]byte, 1<<20))
		}
	case "loop":
		for {
			spins++
		}
	}
	return bytes.Contains(value, []byte(`"deleted"`))
}
