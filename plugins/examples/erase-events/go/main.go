// This policy erases customers from an event log: an uncompacted topic whose JSON values name a
// "customer". The events of everyone else stay, whatever their keys are.
package main

import (
	"encoding/json"
	"errors"
	"slices"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

const erased = 1 // an index into "reasons" in policy.json

type policy struct {
	Customers []string `json:"customers"`
}

func init() { tlp.Compaction(&policy{}) }

func main() {} // required by Go, never called

func (p *policy) Valid() error {
	if slices.Contains(p.Customers, "") {
		return errors.New("customers: an empty ID would erase every event without a customer")
	}
	return nil
}

func (p *policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		if r.Has(tlp.ValueCut) {
			tlp.Log(tlp.Warn, "an event is too long to read, and is kept")
		} else if slices.Contains(p.Customers, customer(b.Value(r))) {
			out.Drop(i, erased)
		}
	}
	return nil
}

// customer returns the ID that an event has as a string or a number, or "" if it has none.
func customer(value []byte) string {
	var fields map[string]json.RawMessage // a struct would also match "Customer"
	if json.Unmarshal(value, &fields) != nil {
		return ""
	}
	var text string
	if json.Unmarshal(fields["customer"], &text) == nil {
		return text
	}
	return string(fields["customer"])
}
