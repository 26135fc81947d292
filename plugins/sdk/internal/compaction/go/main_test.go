package main

// Run these tests with `go test`. The cases of `strandline policy test` check the compiled module.

import (
	"testing"

	"github.com/strandline-io/strandline/plugins/sdk/go/tlp"
)

func TestOnlyThePrefixIsErased(t *testing.T) {
	batch := tlp.TestBatch{Records: []tlp.TestRecord{
		{Key: "customer/42/email", Value: "ada@example.com"},
		{Key: "customer/421/email", Value: "bob@example.com"},
	}}
	verdicts, err := batch.Compact(&policy{Prefixes: []string{"customer/42/"}})
	if err != nil {
		t.Fatal(err)
	}
	if !verdicts[0].Dropped || verdicts[1].Dropped {
		t.Errorf("want only the first record dropped: %+v", verdicts)
	}
}
