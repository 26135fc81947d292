// This policy erases customers from an event log: an uncompacted topic whose values name a "customer".
// The events of everyone else stay, whatever their keys are.
package main

import (
	"errors"
	"slices"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

const (
	customerField = 0 // an index into "fields" in policy.json
	erased        = 1 // an index into "reasons"
)

type policy struct {
	Customers []string `json:"customers"`
}

func init() { tlp.Compaction(&policy{}) }

func main() {} // required by Go, never called

func (p *policy) Valid() error {
	if slices.Contains(p.Customers, "") { // an unset Protobuf string is empty
		return errors.New("customers: an empty ID would erase every event without a customer")
	}
	return nil
}

func (p *policy) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	for i, r := range b.Records() {
		id, ok := b.Field(r, customerField).Key() // a string, or an integer in decimal
		if ok && slices.Contains(p.Customers, string(id)) {
			out.Drop(i, erased)
		}
	}
	return nil
}
