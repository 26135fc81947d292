package policies

import (
	"context"
	"errors"
	"io"

	"github.com/strandline-io/strandline/gateway/internal/dataset"
)

// MatchDataSet returns NAME@VERSION if the newest version of a data set has the content of r, and otherwise "".
// The content has the format of ReadKeys, or with values that of ReadValues.
func (c *Catalog) MatchDataSet(
	ctx context.Context, name string, r io.Reader, encoding string, values bool,
) (string, error) {
	newest, err := c.ResolveDataSet(ctx, name)
	if errors.Is(err, dataset.ErrNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	d, err := parseDataSet("compare data set", newest)
	if err != nil {
		return "", err
	}
	set, err := c.o.DataSets.Load(ctx, d.id())
	if err != nil || set.HasValues() != values {
		return "", err
	}
	if same, err := set.Matches(r, dataset.Encoding(encoding)); !same {
		return "", err
	}
	return newest, nil
}
