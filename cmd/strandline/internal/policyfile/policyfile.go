// Package policyfile parses the file of "strandline policy apply". Whatever an entry omits is removed from
// its topics, so a file with any mistake is rejected as a whole.
package policyfile

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/strandline-io/strandline/cmd/strandline/internal/yamljson"
)

// MaxBytes limits the size of a file.
const MaxBytes = 1 << 20

// File assigns policies to topics. Its paths are relative to its own directory.
type File struct {
	DataSets map[string]DataSet `yaml:"datasets"`
	Topics   []Entry            `yaml:"topics"`
}

// DataSet has the arguments of "policy dataset push".
type DataSet struct {
	File        string `yaml:"file"`
	Column      string `yaml:"column"`
	ValueColumn string `yaml:"value_column"`
	KeyEncoding string `yaml:"key_encoding"`
}

// Entry describes the policies of one topic, or of all topics with a prefix.
type Entry struct {
	Name       string            `yaml:"name"`
	Prefix     string            `yaml:"prefix"`
	Rules      RulesPath         `yaml:"rules"`
	Compaction Policy            `yaml:"compaction"`
	Retention  Policy            `yaml:"retention"`
	Settings   map[string]string `yaml:"settings"`
}

// RulesPath is the path of a rule file.
type RulesPath string

// UnmarshalYAML implements yaml.Unmarshaler. It recognizes rules that are written in the place of their path.
func (p *RulesPath) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode || strings.HasPrefix(n.Value, "- ") || strings.Contains(n.Value, "\n") {
		return fmt.Errorf(`line %d: rules takes a path; move the rules to a file, and write "rules: FILE"`, n.Line)
	}
	*p = RulesPath(n.Value)
	return nil
}

// IsURL reports whether a module's source is a URL instead of a path.
func IsURL(module string) bool {
	return strings.HasPrefix(module, "https://") || strings.HasPrefix(module, "http://")
}

// Policy has the arguments of "policy activate".
type Policy struct {
	Module  string        `yaml:"module"`
	SHA256  string        `yaml:"sha256"` // the digest of Module, which a URL requires
	Config  yamljson.Text `yaml:"config"`
	DataSet string        `yaml:"dataset"` // a key of File.DataSets
}

var (
	goType     = regexp.MustCompile(` in type policyfile\.\w+`)
	wrongShape = regexp.MustCompile(`cannot unmarshal !!.* into (\S+)`)
	ownSetting = regexp.MustCompile(`^strandline\.(compaction|retention)\.(rules|policy(\.config|\.dataset)?)$`)
)

// SelectsPolicy reports whether a topic setting holds rules, a module, its settings or a data set.
func SelectsPolicy(setting string) bool { return ownSetting.MatchString(setting) }

// Parse decodes and validates a file.
func Parse(text string) (f File, _ error) {
	documents := yaml.NewDecoder(strings.NewReader(text))
	documents.KnownFields(true)
	if err := documents.Decode(&f); err != nil && !errors.Is(err, io.EOF) {
		return f, withoutGoTypes(err)
	}
	if !errors.Is(documents.Decode(new(yaml.Node)), io.EOF) {
		return f, errors.New("the file has a second YAML document; remove the --- before it")
	}
	if len(f.Topics) == 0 {
		return f, errors.New("the file lists no topics")
	}
	for name, d := range f.DataSets {
		if d.File == "" {
			return f, fmt.Errorf("the data set %q has no file", name)
		}
	}
	for i, e := range f.Topics {
		if err := f.check(e, f.Topics[:i]); err != nil {
			return f, fmt.Errorf("entry %d of topics: %w", i+1, err)
		}
	}
	return f, nil
}

// withoutGoTypes rewrites the decoder's errors in the terms of the file.
func withoutGoTypes(err error) error {
	mismatch, ok := errors.AsType[*yaml.TypeError](err)
	if !ok {
		return err
	}
	var all []error
	for _, text := range mismatch.Errors {
		if found := wrongShape.FindStringSubmatch(text); found != nil {
			text = strings.Replace(text, found[0], "expected "+shapeOf(found[1]), 1)
		}
		all = append(all, errors.New(goType.ReplaceAllString(text, "")))
	}
	return errors.Join(all...)
}

func shapeOf(typeName string) string {
	switch {
	case typeName == "string":
		return "a single value"
	case typeName == "policyfile.Policy":
		return "a mapping such as {module: keep.wasm}"
	case strings.HasPrefix(typeName, "[]"):
		return `a list whose items begin with "- "`
	}
	return "a mapping of names to values"
}

func (f File) check(e Entry, earlier []Entry) error {
	if (e.Name == "") == (e.Prefix == "") {
		return errors.New("give either a name or a prefix")
	}
	if slices.ContainsFunc(earlier, func(o Entry) bool { return o.Name == e.Name && o.Prefix == e.Prefix }) {
		return fmt.Errorf("%q is listed twice", e.Name+e.Prefix)
	}
	for _, p := range []Policy{e.Compaction, e.Retention} {
		if _, ok := f.DataSets[p.DataSet]; !ok && p.DataSet != "" {
			return fmt.Errorf("datasets has no %q", p.DataSet)
		}
		if p.Config != "" && p.Module == "" {
			return errors.New("config needs a module")
		}
		if IsURL(p.Module) && p.SHA256 == "" {
			return errors.New(`a module from a URL needs "sha256: DIGEST", which "strandline policy inspect FILE" prints`)
		}
	}
	for name := range e.Settings {
		if SelectsPolicy(name) {
			return fmt.Errorf("%s cannot be among the settings; use rules, compaction or retention", name)
		}
	}
	return nil
}

// EntryOf returns the index of the entry with a topic's name, or else with its longest prefix, or else -1.
func (f File) EntryOf(topic string) int {
	best, longest := -1, 0
	for i, e := range f.Topics {
		if e.Name == topic {
			return i
		}
		if len(e.Prefix) > longest && strings.HasPrefix(topic, e.Prefix) {
			best, longest = i, len(e.Prefix)
		}
	}
	return best
}
