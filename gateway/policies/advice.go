package policies

import (
	"context"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/plugins/rules"
)

// RuleWarnings describes how rules conflict with their data set, which is NAME or NAME@VERSION, or with a
// topic's retention time, which is negative if there is none.
func (c *Catalog) RuleWarnings(ctx context.Context, text, dataSet string, retention time.Duration) ([]string, error) {
	set, err := rules.Parse(text)
	if err != nil {
		return nil, err
	}
	values := slices.Values([][]byte{})
	if set.NeedsValues() {
		if dataSet, err = c.ResolveDataSet(ctx, dataSet); err != nil {
			return nil, err
		}
		loaded, err := c.readDataSet(ctx, dataSet, true)
		if err != nil {
			return nil, err
		}
		if valued, ok := loaded.(dataset.Valued); ok {
			values = valued.Values
		}
	}
	return set.Warnings(values, retention), nil
}
