package cleaner

import (
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/batch"
)

// fieldReader has a field, and ends the pass with its first call.
type fieldReader struct {
	path    string
	records int
}

func (p *fieldReader) Manifest() plugins.Manifest { return plugins.Manifest{Fields: []string{p.path}} }

func (p *fieldReader) Compact(b *plugins.Batch) ([]plugins.Verdict, error) {
	p.records = len(b.Records)
	return nil, plugins.Fail(plugins.Trap, "the call was recorded")
}

func TestListsGetSmallerCalls(t *testing.T) {
	for _, c := range []struct {
		path, shadow string
		records      int
	}{{"a[0]", "b", 8}, {"a[*].b", "b", 2}, {"a", "b[*]", 2}} {
		policy := &fieldReader{path: c.path}
		d := &decider{Round: &Round{log: &Log{Policy: policy, Shadow: &fieldReader{path: c.shadow}}}}
		record := &batch.Record{Value: make([]byte, 512<<10)}
		for d.enqueue(&candidate{}, record, false) == nil {
			record.Offset++
		}
		if policy.records != c.records {
			t.Errorf("%s with the shadow %s got %d records, want %d", c.path, c.shadow, policy.records, c.records)
		}
	}
}
