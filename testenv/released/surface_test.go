package released

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestMain(m *testing.M) { os.Exit(binary.Main(m.Run)) }

var releases = []string{"0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"}

// surfaces maps each golden file to the function that lists the current names.
var surfaces = map[string]func(*testing.T) []string{
	"commands.txt":       func(t *testing.T) []string { t.Helper(); return commands(t) },
	"settings.txt":       settings,
	"topic-settings.txt": topicSettings,
	"metrics.txt":        metrics,
	"json-fields.txt":    jsonFields,
}

var hiddenAliases = []string{
	"strandline topic create --check-only", "strandline topic add-partitions --check-only",
	"strandline topic compact --accept-undecoded", "strandline import -y",
}

func TestReleasedNamesStillExist(t *testing.T) {
	for file, list := range surfaces {
		t.Run(file, func(t *testing.T) {
			current := list(t)
			for _, name := range golden(t, file) {
				if slices.Contains(hiddenAliases, name) { // parsing fails if it is unknown
					run(t, append(strings.Fields(name)[1:], "--help")...)
				} else if !slices.Contains(current, name) {
					t.Errorf("%q was released and no longer exists", name)
				}
			}
		})
	}
}

// The help does not list these flags, but parsing fails if one is unknown.
func TestReleasedHiddenFlagsStillExist(t *testing.T) {
	var flags []string
	for _, name := range golden(t, "settings.txt") {
		if strings.HasPrefix(name, "--") {
			flags = append(flags, name+"=1")
		}
	}
	for _, command := range []string{"serve", "doctor", "config print", "rebuild --data=1"} {
		run(t, slices.Concat(strings.Fields(command), flags, []string{"--help"})...)
	}
}

// The response to an unsupported method lists the methods of a path, without running a handler.
func TestReleasedRoutesStillExist(t *testing.T) {
	n, parameter := testenv.Start(t), regexp.MustCompile(`\{\w+\}`)
	for _, route := range golden(t, "routes.txt") {
		method, path, _ := strings.Cut(route, " ")
		req, err := http.NewRequestWithContext(t.Context(), http.MethodTrace, "http://"+n.AdminAddr()+parameter.ReplaceAllString(path, "0"), nil)
		must(t, err)
		resp, err := http.DefaultClient.Do(req)
		must(t, err)
		must(t, resp.Body.Close())
		if allow := resp.Header.Get("Allow"); !strings.Contains(allow, method) {
			t.Errorf("%s was released; the path now returns %s and allows %q", route, resp.Status, allow)
		}
	}
}

// golden returns the names that any release has in a file.
func golden(t *testing.T, file string) (names []string) {
	t.Helper()
	for _, release := range releases {
		text, err := os.ReadFile(filepath.Join("testdata", release, file))
		must(t, err)
		names = append(names, strings.Split(strings.TrimSpace(string(text)), "\n")...)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// commands lists a command, its flags and, recursively, its subcommands.
func commands(t *testing.T, path ...string) []string {
	t.Helper()
	name := strings.Join(append([]string{"strandline"}, path...), " ")
	help := run(t, append(slices.Clone(path), "--help")...)
	names := []string{name}
	_, flags, _ := strings.Cut(help, "\nFlags:\n")
	for _, m := range regexp.MustCompile(`(?m)^  (?:(-\w),|   ) (--[\w-]+)`).FindAllStringSubmatch(flags, -1) {
		if m[2] != "--help" {
			names = append(names, strings.TrimSpace(name+" "+m[1]), name+" "+m[2])
		}
	}
	_, sections, _ := strings.Cut(help, " [command]\n\n")
	sections, _, _ = strings.Cut(sections, "\n\nFlags:\n")
	for section := range strings.SplitSeq(sections, "\n\n") {
		heading, subcommands, _ := strings.Cut(section, ":\n")
		if !strings.HasSuffix(heading, " Commands") && len(path) > 0 { // since 0.5.0, the top level has other headings
			continue
		}
		for line := range strings.Lines(subcommands) {
			names = append(names, commands(t, append(slices.Clone(path), strings.Fields(line)[0])...)...)
		}
	}
	return names
}

func settings(t *testing.T) (names []string) {
	t.Helper()
	loaded, err := gateway.Load(gateway.Sources{Environ: []string{"STRANDLINE_KAFKA_LISTENERS_EXTRA_LISTEN=127.0.0.1:0"}})
	must(t, err)
	for _, e := range loaded.Entries() {
		names = append(names, e.Key)
	}
	for _, f := range gateway.Flags() {
		names = append(names, "--"+f.Name)
	}
	return names
}

func topicSettings(*testing.T) (names []string) {
	for _, s := range broker.TopicSettings(true) {
		names = append(names, s.Name)
	}
	return names
}

// metrics lists the metrics of a single node and of a node in a cluster.
func metrics(t *testing.T) []string {
	t.Helper()
	single, member := testenv.Config(), testenv.Config()
	single.CacheDiskBytes = 1 << 30
	member.Control = "postgres://unused" // the store is in memory
	return append(metricsOf(t, single, nil), metricsOf(t, member, model.New(model.Options{}))...)
}

// metricsOf lists every registered metric and its labels, including metrics without samples.
func metricsOf(t *testing.T, c gateway.Config, store control.Store) (names []string) {
	t.Helper()
	registry := prometheus.NewRegistry()
	n, err := gateway.Start(t.Context(), c, gateway.Deps{FS: mem.New(), Store: store, Bucket: memory.New(), Registry: registry})
	must(t, err)
	descs := make(chan *prometheus.Desc)
	go func() { registry.Describe(descs); close(descs) }()
	parts := regexp.MustCompile(`fqName: "(\w+)".*constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}`)
	for d := range descs {
		m := parts.FindStringSubmatch(d.String())
		names = append(names, m[1])
		for label := range strings.FieldsFuncSeq(m[2]+","+m[3], func(r rune) bool { return r == ',' }) {
			names = append(names, m[1]+"{"+label+"}")
		}
	}
	must(t, n.Stop(t.Context()))
	return names
}

// jsonFields lists the JSON names in the types of the admin API. apidiff ignores struct tags.
func jsonFields(t *testing.T) (names []string) {
	t.Helper()
	files, err := filepath.Glob("../../gateway/admin/client/*.go")
	must(t, err)
	tag := regexp.MustCompile(`json:"(\w+)`)
	for _, file := range files {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
		must(t, err)
		for node := range ast.Preorder(parsed) {
			spec, ok := node.(*ast.TypeSpec)
			if !ok || !spec.Name.IsExported() {
				continue
			}
			for inner := range ast.Preorder(spec) {
				if literal, ok := inner.(*ast.BasicLit); ok && tag.MatchString(literal.Value) {
					names = append(names, fmt.Sprint(spec.Name, ".", tag.FindStringSubmatch(literal.Value)[1]))
				}
			}
		}
	}
	return names
}

// run runs the binary of this source tree and returns its output.
func run(t *testing.T, args ...string) string {
	t.Helper()
	out, errs, err := binary.Run(t.Context(), binary.Build(t), nil, args...)
	if err != nil {
		t.Fatalf("strandline %s: %v\n%s%s", strings.Join(args, " "), err, out, errs)
	}
	return out
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
