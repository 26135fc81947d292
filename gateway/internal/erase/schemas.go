package erase

// The paths of a request are checked against the schemas that the leaders meet in the records, whatever
// their subjects are called. The subject TOPIC-value only adds the schemas that no record has at present.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/plugins/field"
	"github.com/strandline-io/strandline/tiers"
)

// schemaPaths has the paths of a request that each schema has, by schema ID.
type schemaPaths map[string]pathSet

// pathSet has paths as the request spells them.
type pathSet struct{ Present, Decimal []string }

// add adds the paths of by that the schemas have.
func (p *pathSet) add(by client.EraseBy, schemas ...*field.Schema) {
	paths, _ := parsePaths(by.Fields) // checkTarget has parsed them
	for i, path := range paths {
		if slices.ContainsFunc(schemas, func(s *field.Schema) bool { return s.Has(path) }) {
			p.Present = append(p.Present, by.Fields[i])
		}
		if slices.ContainsFunc(schemas, func(s *field.Schema) bool { return s.HasDecimal(path) }) {
			p.Decimal = append(p.Decimal, by.Fields[i])
		}
	}
}

// missing returns the first path of by that p lacks, or "".
func (p *pathSet) missing(by client.EraseBy) string {
	for _, path := range by.Fields {
		if !slices.Contains(p.Present, path) {
			return path
		}
	}
	return ""
}

// schemaPaths describes the schemas of the values so far.
func (j *judge) schemaPaths() schemaPaths {
	if !needsSchemas(j.by) {
		return nil
	}
	out := schemaPaths{}
	for id, schema := range j.values.Schemas() {
		var paths pathSet
		paths.add(j.by, schema)
		out[id.String()] = paths
	}
	return out
}

// warnOfSchemas names the schemas that have none of the paths, because a renamed field looks like that.
func (r *part) warnOfSchemas(schemas schemaPaths) {
	st := &r.Status
	for _, id := range slices.Sorted(maps.Keys(schemas)) {
		if len(schemas[id].Present) == 0 && len(st.Warnings) < maxReasons {
			text := fmt.Sprintf("the field %s is missing from schema %s, so the records of %s with that schema stay; "+
				"if it was renamed, name both fields", strings.Join(st.By.Fields, " or "), id, st.Topic)
			st.Warnings = appendNew(st.Warnings, "", []string{text})
		}
	}
}

// pathCheck decides whether a request may start on one topic.
type pathCheck struct {
	by         client.EraseBy
	named      bool    // the topics of a prefix need not all have a path
	hasSubject bool    // TOPIC-value exists
	subject    pathSet // of its versions
	heldBack   error   // why decimals cannot be compared, or nil
}

func registryFailed(topic string, err error) error {
	return tiers.Unlabeled(tiers.RemoteUnavailable, fmt.Errorf("%s %s: %w", op, topic, err))
}

func (s *Service) newPathCheck(ctx context.Context, topic string, by client.EraseBy, named bool) (pathCheck, error) {
	c := pathCheck{by: by, named: named}
	if !needsSchemas(by) {
		return c, nil
	}
	schemas, err := s.o.Registry.Versions(ctx, topic+"-value")
	if err != nil {
		return c, fmt.Errorf("nothing was erased: %w", registryFailed(topic, err))
	}
	c.hasSubject = len(schemas) > 0
	c.subject.add(by, schemas...)
	if field.Format(by.Format) == field.Avro {
		c.heldBack = s.o.Broker.Format().Check(format.ListSpelling)
	}
	return c, nil
}

// needsRecords reports whether the topic must be read even for a request that asks for no counts.
func (c pathCheck) needsRecords() bool {
	return c.heldBack != nil || c.named && c.hasSubject && c.subject.missing(c.by) != ""
}

// checkPaths rejects a path that no schema of a topic has, and a decimal that a node would misread.
func (s *Service) checkPaths(ctx context.Context, topic string, c pathCheck, found surveyed) error {
	all := pathSet{Present: slices.Clone(c.subject.Present)}
	for _, paths := range found.Schemas {
		all.Present, all.Decimal = append(all.Present, paths.Present...), append(all.Decimal, paths.Decimal...)
	}
	reported := len(found.Tips) == len(found.Tallies)
	if path := all.missing(c.by); path != "" && c.named && (c.hasSubject || reported && len(found.Schemas) > 0) {
		return tiers.E(tiers.InvalidRequest, op, topic, "no schema of the topic has the field %s", path)
	}
	if c.heldBack == nil {
		return nil
	}
	verb := "is"
	if !reported && len(all.Decimal) == 0 { // a leader runs 0.4.0, and its records can have any schema
		schemas, err := s.o.Registry.All(ctx)
		if err != nil {
			return registryFailed(topic, err)
		}
		all.add(c.by, schemas...)
		all.Decimal, verb = append(all.Decimal, c.subject.Decimal...), "may be"
	}
	if len(all.Decimal) > 0 {
		return fmt.Errorf("%s %s: %s %s a decimal, which release 0.4.0 misreads: %w",
			op, topic, all.Decimal[0], verb, c.heldBack)
	}
	return nil
}
