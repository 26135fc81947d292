// This policy erases keys that start with one of the configured prefixes. It sees only the latest
// record of each key, because drop_superseded in policy.json leaves the others to the node.
package main

import (
	"bytes"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

const erased = 1 // an index into "reasons" in policy.json

type policy struct {
	Prefixes []string `json:"prefixes"`
}

func init() { tlp.Compaction(&policy{}) }

func main() {} // required by Go, never called

func (p *policy) Valid() error {
	if slices.Contains(p.Prefixes, "") {
		return errors.New("prefixes: an empty prefix would erase every key")
	}
	return nil
}

func (p *policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		if p.erases(b.Key(r)) {
			out.Drop(i, erased)
		}
	}
	return nil
}

func (p *policy) erases(key []byte) bool {
	for _, prefix := range p.Prefixes {
		if bytes.HasPrefix(key, []byte(prefix)) {
			return true
		}
	}
	return false
}
