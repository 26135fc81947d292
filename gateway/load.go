package gateway

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/human"
)

// maxConfigFile is the maximum size of a configuration file, in bytes.
const maxConfigFile = 1 << 20

// Sources lists the inputs of Load. The order of precedence is flags, environment, file,
// defaults.
type Sources struct {
	File    string            // path of a YAML file; empty: none
	Environ []string          // in the form of os.Environ
	Flags   map[string]string // the flags that were set, by name; see Flags
}

// Loaded is a configuration that records the source of each value.
type Loaded struct {
	Config
	Warnings []string

	origins  map[string]string // by key; absent for a default
	file     string
	fileMode fs.FileMode
}

// Flag describes the command line flag of a configuration key.
type Flag struct {
	Name, Default, Usage string
}

// Flags lists the flags of all keys.
func Flags() []Flag {
	c := DefaultConfig()
	all := c.settings()
	out := make([]Flag, len(all))
	for i, s := range all {
		out[i] = Flag{Name: s.flagName(), Default: s.get(), Usage: s.doc}
		if s.kind != "text" && s.kind != "true or false" { // the flag's type already shows these
			out[i].Usage += " (" + s.kind + ")"
		}
	}
	return out
}

// Load reads a configuration and reports all invalid values. Call Validate to check the
// combination of values.
func Load(src Sources) (*Loaded, error) {
	l := &Loaded{Config: DefaultConfig(), origins: map[string]string{}, file: src.File}
	var errs []error
	doc, err := l.parseFile(src.File)
	errs = append(errs, err, l.Kafka.nameListeners(doc, src))
	keys := map[string]setting{}
	for _, s := range l.settings() {
		keys[s.key] = s
	}
	if doc != nil {
		y := yamlFile{path: src.File, keys: keys, loaded: l}
		y.section("", doc)
		errs = append(errs, y.errs...)
	}
	errs = append(errs, l.loadEnviron(src.Environ, keys)...)
	errs = append(errs, l.loadFlags(src.Flags, keys)...)
	if _, explicit := l.origins["kafka.listen"]; !explicit && len(l.Kafka.Listeners) > 0 {
		l.Kafka.Listen = "" // do not add an unauthenticated listener that was not requested
	}
	return l, errors.Join(append(errs, l.resolvePaths())...)
}

func (l *Loaded) assign(s setting, value, origin string) error {
	if err := s.set(l.trim(s.key, value)); err != nil {
		if s.secret {
			err = errors.New("invalid value") // the original error could reveal the secret
		}
		return fmt.Errorf("%s (%s): %w", s.key, origin, err)
	}
	l.origins[s.key] = origin
	return nil
}

// trim removes the white space around a value. Release 0.1.0 kept it, so a directory that
// exists under the untrimmed name may hold data and stays in use, as does an S3 prefix.
func (l *Loaded) trim(key, value string) string {
	trimmed := human.Trim(value)
	if trimmed != value && (key == "data_dir" || key == "bucket") {
		if _, err := os.Stat(strings.TrimPrefix(value, "dir:")); err == nil {
			l.Warnings = append(l.Warnings, fmt.Sprintf("%s %q is used with its surrounding white space, because a directory of that name exists: stop the node and rename the directory", key, value))
			return value
		}
	}
	if key == "bucket" && trimmed != value && !strings.ContainsAny(value, "?#") {
		if u, err := url.Parse(value); err == nil && u.Scheme == "s3" && u.Path != "" {
			l.Warnings = append(l.Warnings, fmt.Sprintf("bucket %q ends in white space, which is part of the prefix: remove it, or write %s if the data is there", value, u.Redacted()))
			return value
		}
	}
	return trimmed
}

// serviceVariable matches the NAME=VALUE pairs that Kubernetes adds for each Service.
var serviceVariable = regexp.MustCompile(`^\w+_(SERVICE_\w+=|PORT_\d+_(TCP|UDP|SCTP)\w*=|PORT=(tcp|udp|sctp)://)`)

func (l *Loaded) loadEnviron(environ []string, keys map[string]setting) (errs []error) {
	names := map[string]setting{}
	for _, s := range keys {
		names[s.envName()] = s
	}
	for _, e := range environ {
		name, value, _ := strings.Cut(e, "=")
		if !strings.HasPrefix(name, envPrefix) || strings.HasPrefix(name, envPrefix+"TEST_") || name == envPrefix+"CONFIG" || isClientVariable(name) || serviceVariable.MatchString(e) {
			continue
		}
		s, ok := names[name]
		if !ok {
			l.Warnings = append(l.Warnings, unknown("environment variable", name, slices.Sorted(maps.Keys(names))))
			continue
		}
		if err := l.assign(s, value, "env "+name); err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}

func (l *Loaded) loadFlags(flags map[string]string, keys map[string]setting) (errs []error) {
	names := map[string]setting{}
	for _, s := range keys {
		names[s.flagName()] = s
	}
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		s, ok := names[name]
		if !ok {
			errs = append(errs, errors.New(unknown("flag", name, slices.Sorted(maps.Keys(names)))))
			continue
		}
		if err := l.assign(s, flags[name], "flag --"+name); err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}

func unknown(what, name string, known []string) string {
	if near := broker.Closest(name, known); near != "" {
		return fmt.Sprintf("unknown %s %q: did you mean %q?", what, name, near)
	}
	return fmt.Sprintf("unknown %s %q", what, name)
}

// parseFile parses a configuration file. It returns nil if the file is empty or none was given.
func (l *Loaded) parseFile(path string) (*yaml.Node, error) {
	if path == "" {
		return nil, nil
	}
	raw, mode, err := readConfigFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the configuration file: %w", err)
	}
	l.fileMode = mode
	dec := yaml.NewDecoder(bytes.NewReader(raw))
	var doc yaml.Node
	switch err := dec.Decode(&doc); {
	case errors.Is(err, io.EOF):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("%s: %w%s", path, err, syntaxHint(raw))
	}
	for {
		var extra any // nil for the empty document after a trailing ---
		if err := dec.Decode(&extra); errors.Is(err, io.EOF) {
			return doc.Content[0], nil
		} else if err != nil || extra != nil {
			return nil, fmt.Errorf("%s: expected one YAML document, found several", path)
		}
	}
}

// syntaxHint names a likely cause of a YAML syntax error that is invisible or comes from pasting.
func syntaxHint(raw []byte) string {
	for i, line := range strings.Split(string(raw), "\n") {
		switch code, _, _ := strings.Cut(strings.TrimLeft(line, " "), "#"); {
		case !utf8.ValidString(line):
			return "; save the file as UTF-8"
		case strings.HasPrefix(code, "\t"):
			return fmt.Sprintf("; line %d is indented with a tab: use spaces", i+1)
		case strings.Contains(code, "\u00a0"):
			return fmt.Sprintf("; line %d has a non-breaking space: use a plain space", i+1)
		case strings.HasPrefix(code, "```"):
			return fmt.Sprintf("; line %d is a Markdown code fence: remove it", i+1)
		}
	}
	return ""
}

func readConfigFile(path string) (raw []byte, mode fs.FileMode, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	st, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	raw, err = io.ReadAll(io.LimitReader(f, maxConfigFile+1))
	if err == nil && len(raw) > maxConfigFile {
		err = fmt.Errorf("%s is larger than %s", path, FormatBytes(maxConfigFile))
	}
	return raw, st.Mode(), err
}

// yamlFile walks a YAML document and assigns each value to its setting.
type yamlFile struct {
	path   string
	keys   map[string]setting
	loaded *Loaded
	errs   []error
}

func (y *yamlFile) fail(n *yaml.Node, format string, args ...any) {
	y.errs = append(y.errs, fmt.Errorf("%s:%d: %s", y.path, n.Line, fmt.Sprintf(format, args...)))
}

func (y *yamlFile) section(prefix string, n *yaml.Node) {
	if n.Kind == yaml.ScalarNode && n.Tag == "!!null" {
		return // a section whose lines are all commented out
	}
	if n.Kind != yaml.MappingNode {
		what := "the file"
		if prefix != "" {
			what = "the section " + strings.TrimSuffix(prefix, ".")
		}
		y.fail(n, "%s must contain `key: value` pairs, not a single value or a list", what)
		return
	}
	seen := map[string]bool{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		name, value := n.Content[i], n.Content[i+1]
		if seen[name.Value] {
			y.fail(name, "%s%s is set twice", prefix, name.Value)
			continue
		}
		seen[name.Value] = true
		y.entry(prefix+name.Value, name, value)
	}
}

func (y *yamlFile) entry(key string, name, value *yaml.Node) {
	if s, ok := y.keys[key]; ok {
		y.scalar(s, value)
		return
	}
	for k := range y.keys {
		if strings.HasPrefix(k, key+".") {
			y.section(key+".", value)
			return
		}
	}
	y.fail(name, "%s", unknown("key", key, slices.Sorted(maps.Keys(y.keys))))
}

func (y *yamlFile) scalar(s setting, n *yaml.Node) {
	switch {
	case n.Kind != yaml.ScalarNode:
		y.fail(n, "%s takes one value (%s)", s.key, s.kind)
	case n.Tag == "!!null":
		y.fail(n, "%s has no value: give one (%s) or remove the line", s.key, s.kind)
	default:
		if err := y.loaded.assign(s, n.Value, fmt.Sprintf("file %s:%d", y.path, n.Line)); err != nil {
			y.errs = append(y.errs, err)
		}
	}
}

// Entry is one setting as `config print` and /v1/config show it, with secrets redacted.
type Entry struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"`
}

// Entries returns every setting with its value and source.
func (l *Loaded) Entries() []Entry {
	all := l.settings()
	out := make([]Entry, len(all))
	for i, s := range all {
		e := Entry{Key: s.key, Value: s.shown(), Source: "default"}
		if o, ok := l.origins[s.key]; ok {
			e.Source = o
		}
		out[i] = e
	}
	return out
}
