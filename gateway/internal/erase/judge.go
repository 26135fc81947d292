package erase

// The comparison of a record's key, headers and fields with the list of a request.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/selection"
)

// comparer is a parsed client.EraseBy with its list.
type comparer struct {
	by       client.EraseBy
	paths    []field.Path
	readings []keyReading
	// The names of their places.
	pathPlaces, readingPlaces []string

	list   field.Listing
	listed Keys // gets everything that is compared, so that a survey sees every match
}

func newComparer(by client.EraseBy, list field.Listing, listed Keys) (c comparer, err error) {
	c = comparer{by: by, list: list, listed: listed}
	c.pathPlaces, c.readingPlaces = appendNew(nil, fieldPlace, by.Fields), appendNew(nil, keyPlace, by.KeyReadings)
	for _, text := range by.KeyReadings {
		reading, err := parseKeyReading(text)
		if err != nil {
			return c, err
		}
		c.readings = append(c.readings, reading)
	}
	c.paths, err = parsePaths(by.Fields)
	return c, err
}

// newJudge returns a judge. The lookups are nil without a registry.
func (c comparer) newJudge(keys, values field.Lookup) *judge {
	j := &judge{comparer: c, hasRegistry: keys != nil, lookups: lookups{known: newKnownIDs()}}
	keys, values = j.lookups.limit(keys, true), j.lookups.limit(values, false)
	j.keys, j.values = field.NewDetector(keys), field.NewDetector(values)
	if len(c.paths) > 0 {
		j.values = field.NewDecoder(field.Format(c.by.Format), values)
	}
	return j
}

// judge implements selection.Judge.
type judge struct {
	comparer
	keys, values *field.Decoder
	hasRegistry  bool
	lookups      lookups

	// The current record.
	headers  []plugins.Header
	value    field.Value // zero unless all of its named fields could be compared
	compared []comparison
	matches  bool
	// identified means that a field or a header was compared. A key's bytes can fit a wrong format by chance.
	identified bool
}

// comparison is an identifier at a place that the request names.
type comparison struct {
	place string
	text  []byte
}

func (j *judge) compare(place string, text []byte) {
	if text == nil {
		return
	}
	j.compared = append(j.compared, comparison{place, text})
	j.matches = j.listed.match(text, slices.Contains(j.by.IgnoreCase, place)) || j.matches
}

func (j *judge) judge(r *batch.Record) (selection.Verdict, error) {
	j.headers, j.value, j.compared, j.matches = j.headers[:0], field.Value{}, j.compared[:0], false
	j.identified = false
	if j.by.Key {
		j.compare(wholeKey, r.Key)
	}
	for _, h := range r.Headers {
		j.headers = append(j.headers, plugins.Header(h))
		if slices.Contains(j.by.Headers, h.Key) {
			j.compare(headerPlace+h.Key, h.Value)
			j.identified = j.identified || h.Value != nil
		}
	}
	failed := j.compareFields(r.Value)
	for i := range j.readings {
		if err := j.compareKey(i, r.Key); failed == nil || errors.Is(err, field.ErrUnavailable) {
			failed = err
		}
	}
	switch {
	case errors.Is(failed, field.ErrUnavailable):
		return selection.Lacks, failed
	case j.matches:
		return selection.Matches, nil
	case failed != nil:
		return selection.Undecodable, failed
	case len(j.compared) > 0:
		return selection.Differs, nil
	}
	return selection.Lacks, nil
}

// compareKey applies one of the readings. A key with another layout has nothing to compare.
func (j *judge) compareKey(reading int, key []byte) error {
	r, place := j.readings[reading], j.readingPlaces[reading]
	key = r.framing.inner(key)
	if key == nil {
		return nil
	}
	if !r.format.hasFields() {
		text := r.format.scalar(key)
		if text != nil && j.list.Spelling == field.AsBytes {
			text = key
		}
		j.compare(place, text)
		return nil
	}
	v, fits, err := r.format.decode(j.keys, key, j.headers)
	if fits && err == nil {
		err = j.compareAt(place, v, r.path)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", place, err)
	}
	return nil
}

func (j *judge) compareFields(raw []byte) (failed error) {
	if len(j.paths) == 0 || raw == nil {
		return nil
	}
	value, err := j.values.Decode(raw, j.headers)
	if err != nil {
		if len(raw) == 0 { // it is not valid, but it holds nothing either
			return nil
		}
		return withoutGUID(err, raw, j.headers)
	}
	for i, path := range j.paths {
		if err := j.compareAt(j.pathPlaces[i], value, path); err != nil && failed == nil {
			failed = fmt.Errorf("%s: %w", path, err)
		}
	}
	if failed == nil {
		j.value = value
	}
	return failed
}

func (j *judge) compareAt(place string, root field.Value, path field.Path) error {
	return root.Each(path, func(v field.Value) error {
		text, err := j.list.Identifier(v)
		j.compare(place, text)
		j.identified = j.identified || text != nil
		return err
	})
}

// withoutGUID removes a schema's GUID from an error, which may be nil. In bytes without framing, what looks
// like a GUID is data, and the error outlasts the record.
func withoutGUID(err error, raw []byte, headers []plugins.Header) error {
	if err == nil {
		return nil
	}
	switch id, _ := field.SchemaID(raw, headers); {
	case id.GUID == [16]byte{}:
		return err
	case errors.Is(err, field.ErrUnavailable):
		return field.ErrUnavailable
	default:
		return errors.New(strings.ReplaceAll(err.Error(), id.String(), "with that GUID"))
	}
}

func needsSchemas(by client.EraseBy) bool {
	return len(by.Fields) > 0 && field.Format(by.Format) != field.JSON
}

func (c comparer) needsRegistry() bool {
	return needsSchemas(c.by) || slices.ContainsFunc(c.readings, func(r keyReading) bool { return r.format == schemaKey })
}

// judges returns the constructor of the judges for a topic.
func (s *Service) judges(topic tiers.TopicID, by client.EraseBy, keys Keys) (func(context.Context) *judge, error) {
	t, _ := s.o.Broker.Catalog().TopicByID(topic) // a deleted topic has no log to judge
	return s.judgesOf(t.Name, by, keys)
}

func (s *Service) judgesOf(topic string, by client.EraseBy, keys Keys) (func(context.Context) *judge, error) {
	c, err := newComparer(by, field.ListingOf(keys.Set), keys)
	if schemas := s.o.Registry; schemas != nil {
		return func(ctx context.Context) *judge {
			j := c.newJudge(schemas.Lookup(ctx, topic+"-key"), schemas.Lookup(ctx, topic+"-value"))
			j.lookups.listIDs = func() (map[field.ID]bool, error) { return schemas.AllIDs(ctx) }
			return j
		}, err
	}
	if c.needsRegistry() {
		return nil, tiers.Unlabeled(tiers.InvalidConfig, fmt.Errorf(
			"node %d needs the setting schema_registry.url to read the records", s.o.Broker.Node().ID))
	}
	return func(context.Context) *judge { return c.newJudge(nil, nil) }, err
}

func parsePaths(texts []string) (paths []field.Path, _ error) {
	for _, text := range texts {
		path, err := field.ParsePath(text)
		if err != nil {
			return nil, tiers.Unlabeled(tiers.InvalidRequest, err)
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// records returns the selection for one partition of a request.
func (s *Service) records(sel selector, index int32, newJudge func(context.Context) *judge) *selection.Records {
	out := &selection.Records{NewJudge: func(ctx context.Context) selection.Judge { return newJudge(ctx).judge }}
	if sel.erasesOthers() {
		out.Survivors = survivorStore{service: s, id: fmt.Sprintf("%s%s.%d", setPrefix, sel.ID, index)}
	}
	return out
}
