package policies

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
)

// RestoreDataSet stores the object of a data set from another bucket, unless an identical version exists. It never
// adds a version to a name that is in use, because activations that give only the name would get the old keys.
// Given NAME@VERSION instead, it stores the object as that version, which must be lost and not deleted.
func (c *Catalog) RestoreDataSet(ctx context.Context, name string, r io.Reader) (DataSet, error) {
	const op = "restore data set"
	next, err := parseDataSet(op, name)
	if err != nil {
		return next, err
	}
	set, err := dataset.ReadStored(r)
	if err != nil {
		return next, tiers.E(tiers.InvalidRequest, op, name, "%w", err)
	}
	if next.Version != 0 {
		versions, err := c.dataSetVersions(ctx, next.Name+"/")
		if err != nil {
			return next, err
		}
		if slices.ContainsFunc(versions, func(d DataSet) bool { return d.Version == next.Version }) {
			return next, tiers.E(tiers.Conflict, op, name, "this version exists or was deleted")
		}
		return c.putRestored(ctx, op, next, set)
	}
	for _, name := range []string{next.Name, fmt.Sprintf("%.54s-restored", next.Name)} {
		versions, err := c.dataSetVersions(ctx, name+"/")
		if err != nil {
			return next, err
		}
		next = DataSet{Name: name, Version: 1}
		for _, d := range slices.Backward(versions) {
			next.Version = max(next.Version, d.Version+1)
			if here, err := c.o.DataSets.Load(ctx, d.id()); err == nil && here.Identical(set) {
				return c.statDataSet(ctx, op, d)
			}
		}
		if len(versions) == 0 {
			break
		}
	}
	return c.putRestored(ctx, op, next, set)
}

func (c *Catalog) putRestored(ctx context.Context, op string, next DataSet, set *dataset.Set) (DataSet, error) {
	level := format.RecordPolicies
	if _, spelled := set.IsText(); spelled {
		level = format.ListSpelling
	} else if set.HasValues() {
		level = format.DataSetValues
	}
	if err := c.require(ctx, level); err != nil {
		return next, err
	}
	if err := c.o.DataSets.Put(ctx, next.id(), set); err != nil {
		return next, err
	}
	return c.statDataSet(ctx, op, next)
}
