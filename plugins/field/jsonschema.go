package field

// A value with a JSON Schema is ordinary JSON after its framing, so only edits need the schema. The
// subschemas at a path choose a blank. A schema can also tie fields together, as oneOf and if do, so
// CheckEdit then validates the whole result.

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// maxValidationSteps limits the pairs of a subschema and a field that one validation can visit. Nested
// alternatives would otherwise take exponential time.
const maxValidationSteps = 1 << 18

var (
	errNoBlank      = errors.New(`its JSON Schema allows neither "` + Redacted + `", null nor a zero value`)
	errInvalidEdit  = errors.New("the edited value would violate its JSON Schema")
	errCostlySchema = errors.New("the edited value is too costly to check against its JSON Schema")

	hugeExponent = regexp.MustCompile(`[eE][-+]?\d{4}`) // the validator expands it into digits
)

// referenceLoader keeps the compiler from reading files or the network.
type referenceLoader []File

func (references referenceLoader) Load(url string) (any, error) {
	i := -1
	for k, r := range references { // the longest name that ends the URL
		matches := url == r.Name || strings.HasSuffix(url, "/"+strings.TrimLeft(r.Name, "./"))
		if matches && (i < 0 || len(r.Name) > len(references[i].Name)) {
			i = k
		}
	}
	if i < 0 { // the name of a local file includes its directory
		i = slices.IndexFunc(references, func(r File) bool { return path.Base(url) == path.Base(r.Name) })
	}
	if i < 0 {
		return nil, errors.New("it is not among the schema's references")
	}
	return jsonschema.UnmarshalJSON(strings.NewReader(references[i].Text))
}

// compilePattern takes a pattern that Go lacks, such as a lookahead, to match nothing. The schema's values can
// then be read, and only edits that depend on the pattern are refused.
func compilePattern(pattern string) (jsonschema.Regexp, error) {
	if compiled, err := regexp.Compile(pattern); err == nil {
		return compiled, nil
	}
	return regexp.Compile(`[^\s\S]`)
}

func compileJSONSchema(file File, references []File) (*Schema, error) {
	const location = "registry://schemas/root"
	c := jsonschema.NewCompiler()
	c.DefaultDraft(jsonschema.Draft7) // as in Confluent's registry
	c.AssertFormat()
	c.UseRegexpEngine(compilePattern)
	c.UseLoader(referenceLoader(references))
	document, err := jsonschema.UnmarshalJSON(strings.NewReader(file.Text))
	if err == nil {
		err = c.AddResource(location, document)
	}
	var root *jsonschema.Schema
	if err == nil {
		root, err = c.Compile(location)
	}
	if err != nil {
		return nil, fmt.Errorf("parse the JSON Schema: %s", strings.Join(strings.Fields(err.Error()), " "))
	}
	return &Schema{format: JSON, json: subschemas{root}}, nil
}

// subschemas are the parts of a JSON Schema that can apply to one field.
type subschemas []*jsonschema.Schema

// with appends those of the values that are schemas.
func (all subschemas) with(values ...any) subschemas {
	for _, v := range values {
		switch v := v.(type) {
		case *jsonschema.Schema:
			if v != nil {
				all = append(all, v)
			}
		case []*jsonschema.Schema:
			all = append(all, v...)
		}
	}
	return all
}

// parts returns the schemas that s applies to the same value. With tests, it includes those that the
// value need not match.
func parts(s *jsonschema.Schema, tests bool) subschemas {
	out := subschemas(nil).with(s.Ref, s.RecursiveRef, s.AllOf, s.AnyOf, s.OneOf, s.Then, s.Else)
	if s.DynamicRef != nil {
		out = out.with(s.DynamicRef.Ref)
	}
	if tests {
		out = out.with(s.If, s.Not).with(slices.Collect(maps.Values(s.Dependencies))...)
		out = slices.AppendSeq(out, maps.Values(s.DependentSchemas))
	}
	return out
}

// expanded returns the schemas with all their parts, each once.
func (all subschemas) expanded() (out subschemas) {
	seen := map[*jsonschema.Schema]bool{}
	for todo := slices.Clone(all); len(todo) > 0; todo = todo[1:] {
		if s := todo[0]; !seen[s] {
			seen[s], out, todo = true, append(out, s), append(todo, parts(s, false)...)
		}
	}
	return out
}

// childrenOf returns the schemas that s itself has for the fields that a step can select.
func childrenOf(s *jsonschema.Schema, step Step) (out subschemas) {
	if step.Index != ByName {
		out = out.with(s.Items, s.Items2020, s.PrefixItems, s.AdditionalItems, s.UnevaluatedItems)
	}
	if step.Index == Every {
		out = slices.AppendSeq(slices.AppendSeq(out, maps.Values(s.Properties)), maps.Values(s.PatternProperties))
		return out.with(s.AdditionalProperties, s.UnevaluatedProperties)
	}
	if step.Index != ByName {
		return out
	}
	out = out.with(s.Properties[step.Name])
	for pattern, member := range s.PatternProperties {
		if pattern.MatchString(step.Name) {
			out = append(out, member)
		}
	}
	if len(out) == 0 {
		out = out.with(s.AdditionalProperties, s.UnevaluatedProperties)
	}
	return out
}

func (all subschemas) at(path Path) subschemas {
	for _, step := range path {
		var next subschemas
		for _, s := range all.expanded() {
			next = append(next, childrenOf(s, step)...)
		}
		all = next
	}
	return all
}

// has treats an object that lists its properties as closed, unless it allows others explicitly.
// Otherwise no misspelled path would be noticed.
func (all subschemas) has(path Path) bool {
	for i := range path {
		here := all.expanded()
		if all = all.at(path[i : i+1]); len(all) == 0 {
			lists := func(s *jsonschema.Schema) bool { return len(s.Properties) > 0 || s.AdditionalProperties == false }
			opens := func(s *jsonschema.Schema) bool { return s.AdditionalProperties == true }
			nests := func(s *jsonschema.Schema) bool { return mayBe(s, Object) || mayBe(s, List) }
			return slices.ContainsFunc(here, opens) || !slices.ContainsFunc(here, lists) && slices.ContainsFunc(here, nests)
		}
	}
	return true
}

func mayBe(s *jsonschema.Schema, kind Kind) bool {
	names := [Opaque]string{
		Null: "null", Bool: "boolean", Number: "number", String: "string", List: "array", Object: "object",
	}
	return s.Types == nil || slices.ContainsFunc(s.Types.ToStrings(), func(name string) bool {
		return name == names[kind] || name == "integer" && kind == Number
	})
}

// blank returns the first blank for a field of some kind that all schemas for that kind allow, or "".
func (all subschemas) blank(kind Kind) string {
	type choice struct {
		text  string
		value any
	}
	choices := [Opaque][]choice{
		Null:   {{"null", nil}},
		Bool:   {{"null", nil}, {"false", false}},
		Number: {{"null", nil}, {"0", json.Number("0")}},
		String: {{`"` + Redacted + `"`, Redacted}, {"null", nil}, {`""`, ""}},
		List:   {{"null", nil}, {"[]", []any{}}},
		Object: {{"null", nil}, {"{}", map[string]any{}}},
	}
	for _, c := range choices[kind] {
		forbids := func(s *jsonschema.Schema) bool { return mayBe(s, kind) && validate(s, c.value) != nil }
		if kind == Null || !slices.ContainsFunc(all, forbids) {
			return c.text
		}
	}
	return ""
}

// checkRedact fails if one of the schemas allows no blank of any kind.
func (all subschemas) checkRedact(visited map[*jsonschema.Schema]bool) error {
	for _, s := range all {
		one := subschemas{s}
		blanks := func(kind Kind) bool { return mayBe(s, kind) && one.blank(kind) != "" }
		if visited[s] || validate(s, nil) == nil || slices.ContainsFunc([]Kind{Bool, Number, String, List, Object}, blanks) {
			continue
		}
		visited[s] = true
		members := one.at(Path{{Index: Every}})
		if !mayBe(s, Object) || len(members) == 0 {
			return errNoBlank
		}
		if err := members.checkRedact(visited); err != nil {
			return err
		}
	}
	return nil
}

// blankWithin is Decoder.blank for a field with a JSON Schema.
func (d *Decoder) blankWithin(n *node, schemas subschemas) error {
	if n.traits&encrypted != 0 {
		return ErrEncrypted
	}
	if with := schemas.blank(n.kind); with != "" {
		d.replace(n.head, n.end, with)
		return nil
	}
	if n.kind != Object {
		return errNoBlank
	}
	for i := n.first; i != 0; i = d.nodes[i].next {
		member := &d.nodes[i]
		if err := d.blankWithin(member, schemas.at(Path{{string(member.name), ByName}})); err != nil {
			return err
		}
	}
	return nil
}

func (d *Decoder) redactWithin(path Path) (found bool, err error) {
	schemas := d.json.at(path)
	err = d.eachParent(&d.nodes[0], path, func(parent *node, last Step) error {
		for i, selected := range d.children(parent, last) {
			if !selected {
				continue
			}
			found = true
			if err := d.blankWithin(&d.nodes[i], schemas); err != nil {
				return err
			}
		}
		return nil
	})
	return found, err
}

// CheckResult fails if an edited value is invalid under its JSON Schema or its embedded schema. Call it
// before decoding another record. Edits in the other formats are always valid.
func (d *Decoder) CheckResult(after []byte) error {
	switch {
	case d.json != nil:
		return validateText(d.json[0], after[d.payload:])
	case len(d.nodes) > 0 && d.nodes[0].traits&envelope != 0:
		return d.checkEnvelope(after)
	}
	return nil
}

// CheckEdit checks the result of redactions. Unlike CheckResult, it accepts an invalid value if that was
// already invalid before.
func (d *Decoder) CheckEdit(before, after []byte) error {
	err := d.CheckResult(after)
	if err != nil && !errors.Is(err, errCostlySchema) && errors.Is(d.CheckResult(before), err) {
		return nil // serializers need not validate, and the value's fields must still be redacted
	}
	return err
}

func validateText(s *jsonschema.Schema, text []byte) error {
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return errInvalidEdit
	}
	return validate(s, value)
}

// validate drops the library's error, which quotes the value.
func validate(s *jsonschema.Schema, value any) error {
	if steps := maxValidationSteps; !affordable(s, value, &steps, 0) {
		return errCostlySchema
	}
	if s.Validate(value) != nil {
		return errInvalidEdit
	}
	return nil
}

// affordable visits at least the pairs of a subschema and a field that a validation would, while steps remain.
func affordable(s *jsonschema.Schema, value any, steps *int, depth int) bool {
	*steps--
	if *steps < 0 || depth > 10*MaxDepth {
		return false
	}
	all := func(schemas subschemas, value any) bool {
		return !slices.ContainsFunc(schemas, func(s *jsonschema.Schema) bool { return !affordable(s, value, steps, depth+1) })
	}
	switch v := value.(type) {
	case json.Number:
		if len(v) > longestNumber || hugeExponent.MatchString(string(v)) {
			return false
		}
	case []any:
		schemas := childrenOf(s, Step{}).with(s.Contains)
		if slices.ContainsFunc(v, func(element any) bool { return !all(schemas, element) }) {
			return false
		}
	case map[string]any:
		for name, member := range v {
			if !all(childrenOf(s, Step{name, ByName}), member) || !all(subschemas(nil).with(s.PropertyNames), name) {
				return false
			}
		}
	}
	return all(parts(s, true), value)
}
