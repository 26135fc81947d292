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
		var event struct {
			Customer string `json:"customer"`
		}
		if json.Unmarshal(b.Value(r), &event) == nil && slices.Contains(p.Customers, event.Customer) {
			out.Drop(i, erased)
		}
	}
	return nil
}
