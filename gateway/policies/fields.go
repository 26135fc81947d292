package policies

// Rules and modules with fields read values in the topic's format, with the schemas of the node's registry.

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/plugins/rules"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

func formatOf(p partition.Policy) field.Format { return cmp.Or(field.Format(p.Format), field.JSON) }

// checkFormat fails unless this node can read the values of a policy's topic.
func (c *Catalog) checkFormat(p partition.Policy) error {
	switch format := formatOf(p); {
	case !slices.Contains([]field.Format{field.JSON, field.Avro, field.Protobuf}, format):
		return plugins.Fail(plugins.Config, "unknown value format %q: use json, avro or protobuf", format)
	case format != field.JSON && c.o.Registry == nil:
		return plugins.Fail(plugins.Missing, "reading %s values needs the node setting schema_registry.url", format)
	}
	return nil
}

func groupsByValue(m plugins.Manifest) bool { return m.Thin != nil && m.Asks(plugins.MayReadValues) }

// pathsOf returns the fields of a policy's module, if this node can read them.
func (c *Catalog) pathsOf(m plugins.Manifest, p partition.Policy) (rules.Paths, error) {
	paths, err := rules.PathsOf(m)
	if err != nil || len(paths) == 0 && !groupsByValue(m) {
		return nil, err
	}
	return paths, c.checkFormat(p)
}

func (c *Catalog) newDecoder(ctx context.Context, topic string, p partition.Policy) *field.Decoder {
	return field.NewDecoder(formatOf(p), c.o.Registry.Lookup(ctx, topic+"-value"))
}

// CheckSchemas rejects a policy whose rules or fields do not fit the schemas of the subject TOPIC-value,
// if it exists. Loading a module reports its other faults.
func (c *Catalog) CheckSchemas(ctx context.Context, topic string, p partition.Policy) error {
	const op = "check policy"
	set, err := c.compileRules(p)
	var paths rules.Paths
	var m plugins.Manifest
	if err == nil && p.Module != "" {
		m, _ = c.ManifestOf(ctx, moduleOf(p), true)
		paths, err = c.pathsOf(m, p)
		err = cmp.Or(err, set.AddModule(m))
	}
	if err != nil {
		return tiers.E(tiers.InvalidConfig, op, topic, "%w", err)
	}
	if c.o.Registry == nil || len(paths) == 0 && !readsValues(set) && !groupsByValue(m) {
		return nil
	}
	all, err := c.o.Registry.Versions(ctx, topic+"-value")
	if err != nil {
		return tiers.Unlabeled(tiers.RemoteUnavailable, fmt.Errorf("%s %s: %w", op, topic, err))
	}
	format := formatOf(p)
	fitting := slices.DeleteFunc(slices.Clone(all), func(s *field.Schema) bool { return s.Format() != format })
	if len(fitting) == 0 && len(all) > 0 && format != field.JSON { // JSON needs no schema
		return tiers.E(tiers.InvalidConfig, op, topic, "the value format is %s, but the schemas of %s-value are %s",
			format, topic, all[0].Format())
	}
	if err := set.CheckSchemas(fitting); err != nil {
		return tiers.E(tiers.InvalidConfig, op, topic, "invalid rules: %w", err)
	}
	if err := c.checkDecimals(set, fitting); err != nil {
		return tiers.E(tiers.InvalidConfig, op, topic, "upgrade all nodes before a rule looks up a decimal: %w", err)
	}
	if err := paths.CheckSchemas(fitting); err != nil {
		return tiers.E(tiers.InvalidConfig, op, topic, "%w", err)
	}
	return nil
}
