package erase

// The comparison of a record's key, headers and fields with the list of a request.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/dataset"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/selection"
)

// judge implements selection.Judge for a client.EraseBy.
type judge struct {
	by      client.EraseBy
	paths   []field.Path
	listed  func([]byte) bool // is called for everything that is compared, so that a survey sees every match
	list    field.Listing
	decoder *field.Decoder

	headers []plugins.Header
	verdict selection.Verdict // of the current record, so far
}

func (j *judge) compare(text []byte) {
	if j.listed(text) {
		j.verdict = selection.Matches
	} else if j.verdict == selection.Lacks {
		j.verdict = selection.Differs
	}
}

func (j *judge) judge(r *batch.Record) (selection.Verdict, error) {
	j.verdict, j.headers = selection.Lacks, j.headers[:0]
	if j.by.Key && r.Key != nil {
		j.compare(r.Key)
	}
	for _, h := range r.Headers {
		j.headers = append(j.headers, plugins.Header(h))
		if h.Value != nil && slices.Contains(j.by.Headers, h.Key) {
			j.compare(h.Value)
		}
	}
	switch err := j.compareFields(r.Value); {
	case errors.Is(err, field.ErrUnavailable):
		return selection.Lacks, err
	case err != nil && j.verdict != selection.Matches:
		return selection.Undecodable, err
	}
	return j.verdict, nil
}

func (j *judge) compareFields(raw []byte) (failed error) {
	if len(j.paths) == 0 || raw == nil {
		return nil
	}
	value, err := j.decoder.Decode(raw, j.headers)
	if err != nil {
		if len(raw) == 0 { // it is not valid, but it holds nothing either
			return nil
		}
		// In a value without framing, what looks like a GUID is data, and the cause outlasts the record.
		if id, _ := field.SchemaID(raw, j.headers); id.GUID != [16]byte{} && !errors.Is(err, field.ErrUnavailable) {
			return errors.New(strings.ReplaceAll(err.Error(), id.String(), "with that GUID"))
		}
		return err
	}
	for _, path := range j.paths {
		if err := value.Each(path, j.compareField); err != nil && failed == nil {
			failed = fmt.Errorf("%s: %w", path, err)
		}
	}
	return failed
}

func (j *judge) compareField(v field.Value) error {
	text, err := j.list.Identifier(v)
	if err == nil {
		j.compare(text)
	}
	return err
}

func needsSchemas(by client.EraseBy) bool {
	return len(by.Fields) > 0 && field.Format(by.Format) != field.JSON
}

// judges returns the constructor of the judges for a request. A nil by compares the key.
func (s *Service) judges(
	topic tiers.TopicID, by *client.EraseBy, keys Keys, listed func([]byte) bool,
) (func(context.Context) selection.Judge, error) {
	if by == nil {
		by = &client.EraseBy{Key: true}
	}
	if needsSchemas(*by) && s.o.Registry == nil {
		return nil, tiers.Unlabeled(tiers.InvalidConfig, fmt.Errorf(
			"node %d needs the setting schema_registry.url to read %s values", s.o.Broker.Node().ID, by.Format))
	}
	paths, err := parsePaths(by.Fields)
	return func(ctx context.Context) selection.Judge {
		var lookup field.Lookup
		if s.o.Registry != nil {
			t, _ := s.o.Broker.Catalog().TopicByID(topic)
			lookup = s.o.Registry.Lookup(ctx, t.Name+"-value")
		}
		j := &judge{by: *by, paths: paths, listed: listed, decoder: field.NewDecoder(field.Format(by.Format), lookup)}
		j.list = field.ListingOf(keys.Set)
		return j.judge
	}, err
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
func (s *Service) records(
	sel selector, id tiers.PartitionID, keys Keys, listed func([]byte) bool,
) (*selection.Records, error) {
	newJudge, err := s.judges(id.Topic, sel.By, keys, listed)
	out := &selection.Records{NewJudge: newJudge}
	if sel.erasesOthers() {
		out.Survivors = survivorStore{s.o.Sets, fmt.Sprintf("%s%s.%d", setPrefix, sel.ID, id.Index)}
	}
	return out, err
}

// topicJudges is judges for records whose partition is unknown. They also match the keys whose survivor
// matched in any partition.
func (s *Service) topicJudges(
	ctx context.Context, topic tiers.TopicID, sel selector, keys Keys,
) (func(context.Context) selection.Judge, error) {
	newJudge, err := s.judges(topic, sel.By, keys, keys.match)
	if err != nil || !sel.erasesOthers() {
		return newJudge, err
	}
	stored, err := s.o.Sets.List(ctx, setPrefix+sel.ID+".")
	sets := make([]selection.KeySet, len(stored))
	for i := 0; i < len(stored) && err == nil; i++ {
		sets[i], err = survivorStore{s.o.Sets, stored[i].ID}.Load(ctx)
	}
	return func(ctx context.Context) selection.Judge {
		judge := newJudge(ctx)
		return func(r *batch.Record) (selection.Verdict, error) {
			if slices.ContainsFunc(sets, func(set selection.KeySet) bool { return set.Has(r.Key) }) {
				return selection.Matches, nil
			}
			return judge(r)
		}
	}, err
}

// survivorStore implements selection.SurvivorStore with a data set.
type survivorStore struct {
	sets *dataset.Store
	id   string
}

func keySetOf(set *dataset.Set) selection.KeySet {
	return func(key selection.KeyHash) bool { return set.Contains(key[:]) }
}

func (s survivorStore) Load(ctx context.Context) (selection.KeySet, error) {
	set, err := s.sets.Load(ctx, s.id)
	switch {
	case errors.Is(err, dataset.ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return keySetOf(set), nil
}

func (s survivorStore) Store(ctx context.Context, keys []selection.KeyHash) (selection.KeySet, error) {
	members := make([][]byte, len(keys))
	for i := range keys {
		members[i] = keys[i][:]
	}
	set := dataset.Of(members...)
	err := s.sets.Put(ctx, s.id, set)
	if errors.Is(err, dataset.ErrExists) {
		if stored, err := s.Load(ctx); stored != nil || err != nil {
			return stored, err
		}
		// An earlier attempt only reserved the ID, so it has rewritten nothing.
		if err = s.sets.Delete(ctx, s.id); err == nil {
			err = s.sets.Put(ctx, s.id, set)
		}
	}
	return keySetOf(set), err
}
