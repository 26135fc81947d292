package policies

import (
	"cmp"
	"context"
	"errors"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/plugins/rules"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/deleter"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Version N of the data set NAME has the ID named/NAME/N (docs/internals/format/data-sets.md). Deleting it
// leaves an empty set named/NAME/N.deleted, so that NAME@N never identifies other keys. Probation and
// the journal rely on that.
const (
	namedSets     = "named/"
	deletedSuffix = ".deleted"
)

var (
	dataSetForm = regexp.MustCompile(`^([a-z0-9](?:[a-z0-9._-]{0,61}[a-z0-9])?)(?:@([1-9][0-9]{0,8}))?$`)
	dataSetID   = regexp.MustCompile(`^named/([^/]+)/([1-9][0-9]{0,8})(\.deleted)?$`)
)

// DataSet describes one version of a data set.
type DataSet struct {
	Name     string
	Version  int
	Keys     int
	Bytes    int64
	PushedAt time.Time
	Values   bool // each key has a value

	deleted bool
}

// String returns NAME@VERSION.
func (d DataSet) String() string { return d.Name + "@" + strconv.Itoa(d.Version) }

func (d DataSet) id() string { return namedSets + d.Name + "/" + strconv.Itoa(d.Version) }

// parseDataSet parses NAME or NAME@VERSION. The version is 0 for NAME.
func parseDataSet(op, text string) (DataSet, error) {
	m := dataSetForm.FindStringSubmatch(text)
	if m == nil {
		return DataSet{}, tiers.E(tiers.InvalidRequest, op, "", "%.80q is not NAME or NAME@VERSION: a name has 1 to 63 "+
			"characters from a-z, 0-9, '.', '_' and '-', and a version is a number", text)
	}
	version, _ := strconv.Atoi(m[2])
	return DataSet{Name: m[1], Version: version}, nil
}

// ReadKeys parses a file with one key per line as PushDataSet does, without storing it. The encoding
// is "text", "hex" or "base64"; empty means text.
func ReadKeys(r io.Reader, encoding string) (plugins.DataSet, error) {
	set, err := dataset.Parse(r, dataset.Encoding(encoding))
	if err != nil {
		return nil, err
	}
	return set.Spelled(dataset.Encoding(encoding)), nil
}

// ReadValues is ReadKeys for lines that consist of a key, a tab and a value.
func ReadValues(r io.Reader, encoding string) (plugins.DataSet, error) {
	set, err := dataset.ParseValues(r, dataset.Encoding(encoding))
	if err != nil {
		return nil, err
	}
	return set.Spelled(dataset.Encoding(encoding)).ForPolicy(), nil
}

// PushDataSet stores the keys in r as the next version of a data set. See ReadKeys for the format.
func (c *Catalog) PushDataSet(ctx context.Context, name string, r io.Reader, encoding string) (DataSet, error) {
	return c.pushDataSet(ctx, name, encoding, format.RecordPolicies, func() (*dataset.Set, error) {
		return dataset.Parse(r, dataset.Encoding(encoding))
	})
}

// PushDataSetValues is PushDataSet for the format of ReadValues.
func (c *Catalog) PushDataSetValues(ctx context.Context, name string, r io.Reader, encoding string) (DataSet, error) {
	return c.pushDataSet(ctx, name, encoding, format.DataSetValues, func() (*dataset.Set, error) {
		return dataset.ParseValues(r, dataset.Encoding(encoding))
	})
}

func (c *Catalog) pushDataSet(
	ctx context.Context, name, encoding string, level format.Level, parse func() (*dataset.Set, error),
) (DataSet, error) {
	const op = "push data set"
	next, err := parseDataSet(op, name)
	if err != nil {
		return next, err
	}
	if next.Version != 0 {
		return next, tiers.E(tiers.InvalidRequest, op, name, "the node assigns the version; give only the name")
	}
	set, err := parse()
	if err != nil {
		return next, err
	}
	if err := c.require(ctx, level); err != nil {
		return next, err
	}
	if c.gate().Level() >= format.ListSpelling {
		set = set.Spelled(dataset.Encoding(encoding))
	}
	versions, err := c.dataSetVersions(ctx, name+"/")
	if err != nil {
		return next, err
	}
	if len(versions) > 0 {
		next.Version = versions[len(versions)-1].Version
	}
	for err = dataset.ErrExists; errors.Is(err, dataset.ErrExists); { // a concurrent push may take a version
		next.Version++
		err = c.o.DataSets.Put(ctx, next.id(), set)
	}
	if err != nil {
		return next, err
	}
	return c.statDataSet(ctx, op, next)
}

// dataSetVersions lists the names and versions whose IDs continue with prefix, including the deleted ones,
// sorted by name and version.
func (c *Catalog) dataSetVersions(ctx context.Context, prefix string) ([]DataSet, error) {
	all, err := c.o.DataSets.List(ctx, namedSets+prefix)
	var out []DataSet
	for _, info := range all {
		if m := dataSetID.FindStringSubmatch(info.ID); m != nil {
			version, _ := strconv.Atoi(m[2])
			deleted := m[3] != "" || info.Reserved // either way, the number is taken and has no keys
			out = append(out, DataSet{Name: m[1], Version: version, deleted: deleted})
		}
	}
	slices.SortFunc(out, func(a, b DataSet) int { return cmp.Or(strings.Compare(a.Name, b.Name), a.Version-b.Version) })
	return out, err
}

// DataSets lists all versions of all data sets, sorted by name and version.
func (c *Catalog) DataSets(ctx context.Context) ([]DataSet, error) {
	all, err := c.dataSetVersions(ctx, "")
	var out []DataSet
	for _, d := range all {
		if d.deleted {
			continue
		}
		switch d, err := c.statDataSet(ctx, "list data sets", d); {
		case err == nil:
			out = append(out, d)
		case !errors.Is(err, dataset.ErrNotFound): // otherwise it was just deleted
			return nil, err
		}
	}
	return out, err
}

// ResolveDataSet returns the NAME@VERSION of an existing data set. NAME selects its newest version.
func (c *Catalog) ResolveDataSet(ctx context.Context, name string) (string, error) {
	const op = "find data set"
	want, err := parseDataSet(op, name)
	if err != nil {
		return "", err
	}
	if want.Version != 0 {
		_, err := c.statDataSet(ctx, op, want)
		return name, err
	}
	versions, err := c.dataSetVersions(ctx, name+"/")
	for _, d := range slices.Backward(versions) {
		if !d.deleted {
			return d.String(), nil
		}
	}
	return "", cmp.Or(err, errNoDataSet(op, name))
}

func (c *Catalog) statDataSet(ctx context.Context, op string, d DataSet) (DataSet, error) {
	info, err := c.o.DataSets.Stat(ctx, d.id())
	if err == nil {
		info, err = c.o.DataSets.Describe(ctx, info)
	}
	if errors.Is(err, dataset.ErrNotFound) {
		return d, errNoDataSet(op, d.String())
	}
	d.Keys, d.Bytes, d.PushedAt, d.Values = info.Keys, info.Bytes, info.StoredAt, info.Values
	return d, err
}

func errNoDataSet(op, name string) error {
	return tiers.E(tiers.InvalidConfig, op, name, "%w; see `strandline policy dataset list`", dataset.ErrNotFound)
}

// DeleteDataSet removes NAME@VERSION. The caller must ensure that no topic needs it.
func (c *Catalog) DeleteDataSet(ctx context.Context, name string) error {
	const op = "delete data set"
	d, err := parseDataSet(op, name)
	if err != nil {
		return err
	}
	if d.Version == 0 {
		return tiers.E(tiers.InvalidRequest, op, name, "give the version to delete, as in %s@1", name)
	}
	if _, err := c.statDataSet(ctx, op, d); err != nil {
		return err
	}
	if err := c.o.DataSets.Put(ctx, d.id()+deletedSuffix, dataset.Of()); err != nil && !errors.Is(err, dataset.ErrExists) {
		return err
	}
	return c.o.DataSets.Delete(ctx, c.deletionChecks(), deleter.Policy, d.id())
}

// Admit is the last check before a topic's settings name a policy. It verifies that the data set
// still exists, and raises the format level if the module needs it.
func (c *Catalog) Admit(ctx context.Context, p partition.Policy) error {
	if p.DataSet != "" {
		if _, err := c.ResolveDataSet(ctx, p.DataSet); err != nil {
			return err
		}
	}
	if p.Module == "" { // the setting of the rules has its own level
		return nil
	}
	found, err := c.inspect(ctx, p.Module)
	if err != nil {
		return err
	}
	return c.require(ctx, levelOf(found.Manifest))
}

// levelOf returns the format level from which every node can load a module. An older node would stop
// compacting the partitions that it leads.
func levelOf(m plugins.Manifest) format.Level {
	switch {
	case m.ABIMinor >= plugins.IdentifiersMinor:
		return format.IdentifierPolicies
	case m.ABIMinor >= plugins.SurvivorsMinor:
		return format.SurvivorPolicies
	case m.ABIMinor >= plugins.RecordsMinor:
		return format.RecordPolicies
	}
	return format.Base
}

func (c *Catalog) require(ctx context.Context, level format.Level) error {
	return c.gate().Require(ctx, level)
}

func (c *Catalog) gate() *format.Gate {
	if c.o.Format == nil {
		return nil
	}
	return c.o.Format()
}

// checkDecimals fails if a node of release 0.4.0 would compare the bytes of a decimal with a data set.
func (c *Catalog) checkDecimals(set *rules.Set, schemas []*field.Schema) error {
	if !slices.ContainsFunc(schemas, set.ListsDecimal) {
		return nil
	}
	return c.gate().Check(format.ListSpelling)
}

// checkDataSet fails unless a policy has a data set exactly if it reads one. A missing one could make it
// drop every record, and an unused one would suggest that its keys are being erased.
func checkDataSet(m plugins.Manifest, kind plugins.Kind, p partition.Policy) error {
	switch reads := m.ReadsDataSet(kind); {
	case reads && p.DataSet == "":
		return plugins.Fail(plugins.Config, "%s needs a data set; name one with --dataset, or in the topic setting "+
			"strandline.%s.policy.dataset (.shadow.dataset for a shadow policy)", m.Name, kind)
	case !reads && p.DataSet != "":
		return plugins.Fail(plugins.Config, "%s does not read a data set (needs.dataset in its manifest), but would be "+
			"given %s; remove the data set with --dataset ''", m.Name, p.DataSet)
	}
	return nil
}

func errNoValues(name string) error {
	return plugins.Fail(plugins.Config, "the policy looks up values, but the data set %s has only keys; "+
		"push it with --value-column", name)
}

// checkValues fails unless NAME@VERSION has values. It does not load the set.
func (c *Catalog) checkValues(ctx context.Context, name string) error {
	const op = "find data set"
	d, err := parseDataSet(op, name)
	if err == nil {
		d, err = c.statDataSet(ctx, op, d)
	}
	if err == nil && !d.Values {
		return tiers.E(tiers.InvalidConfig, "attach data set", "", "%w", errNoValues(name))
	}
	return err
}

// loadDataSet returns the data set of a module, or nil if it reads none.
func (c *Catalog) loadDataSet(
	ctx context.Context, m plugins.Manifest, kind plugins.Kind, p partition.Policy,
) (plugins.DataSet, error) {
	if err := checkDataSet(m, kind, p); err != nil || p.DataSet == "" {
		return nil, err
	}
	return c.readDataSet(ctx, p.DataSet, m.Needs.DataSetValues)
}

func (c *Catalog) readDataSet(ctx context.Context, name string, needsValues bool) (plugins.DataSet, error) {
	d, err := parseDataSet("load data set", name)
	if err != nil {
		return nil, err
	}
	set, err := c.download(ctx, d)
	switch {
	case errors.Is(err, dataset.ErrNotFound):
		return nil, plugins.Fail(plugins.Missing, "data set %s not found; push the keys again and attach the new version", d)
	case err != nil:
		return nil, err
	case needsValues && !set.HasValues():
		return nil, errNoValues(name)
	}
	return set.ForPolicy(), nil
}

// download is a load of a data set that is running, or whose failure no caller has received.
type download struct {
	done chan struct{}
	set  *dataset.Set
	err  error
}

// download loads a data set. It continues after ctx has ended, because a policy's time limit would otherwise make
// each invocation start it again.
func (c *Catalog) download(ctx context.Context, d DataSet) (*dataset.Set, error) {
	id := d.id()
	forget := func(load *download) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.downloads[id] == load {
			delete(c.downloads, id)
		}
	}
	c.mu.Lock()
	load := c.downloads[id]
	if load == nil && c.life.Err() == nil {
		load = &download{done: make(chan struct{})}
		c.downloads[id] = load
		c.tasks.Go(func() {
			defer close(load.done)
			load.set, load.err = c.o.DataSets.Load(c.life, id)
			if load.err == nil { // the store keeps the set
				forget(load)
			}
		})
	}
	c.mu.Unlock()
	if load == nil {
		return nil, tiers.E(tiers.Closed, "load data set", d.String(), "%w", errClosed)
	}
	select {
	case <-load.done:
		forget(load)
		return load.set, load.err
	case <-ctx.Done():
		return nil, plugins.Fail(plugins.Busy, "data set %s is still being loaded: %w", d, context.Cause(ctx))
	}
}
