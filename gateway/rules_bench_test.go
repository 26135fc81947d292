//go:build unix

package gateway_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/sdk"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/wasm"
)

// BenchmarkRules measures the CPU time of a pass with one rule, as a multiple of plain compaction of
// the same 100,000 records of 1 KiB and 25 fields. A tenth of them is superseded, so every pass
// rewrites the whole log. The drop rule matches another tenth. Run it with -benchtime 3x.
func BenchmarkRules(b *testing.B) {
	benchFields(b, benchPolicy{rules: "- drop: value.id % 10 == 5"}, benchPolicy{rules: "- redact: [s10]"})
}

// BenchmarkModuleFields is BenchmarkRules for modules in Go and Rust that do the same with fields.
func BenchmarkModuleFields(b *testing.B) {
	b.Run("go", func(b *testing.B) { benchModule(b, buildGoFields(b)) })
	b.Run("rust", func(b *testing.B) { benchModule(b, buildRustFields(b)) })
}

func buildGoFields(b *testing.B) string {
	b.Helper()
	file := filepath.Join(b.TempDir(), "fields.wasm")
	build := exec.Command("go", "build", "-buildmode=c-shared", "-ldflags=-s -w", "-o", file, "./testdata/fields")
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if out, err := build.CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	return file
}

// buildRustFields builds a new project with the benchmark's source.
func buildRustFields(b *testing.B) string {
	b.Helper()
	const target = "wasm32-unknown-unknown"
	libraries, _ := exec.Command("rustc", "--print", "target-libdir", "--target", target).Output()
	if _, err := os.Stat(strings.TrimSpace(string(libraries))); err != nil {
		testenv.Missing(b, "Rust for "+target, "rustup target add "+target)
	}
	source, err := os.ReadFile("testdata/fields/policy.rs")
	mustBench(b, err)
	dir, files := b.TempDir(), sdk.Language{Name: "rust"}.CompactionProject("fields")
	files["policy.rs"] = string(source)
	for name, text := range files {
		mustBench(b, os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700))
		mustBench(b, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	build := exec.Command("cargo", "build", "--offline", "--release", "--target", target, "--target-dir", "target")
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	return filepath.Join(dir, "target", target, "release", "policy.wasm")
}

func benchModule(b *testing.B, file string) {
	b.Helper()
	code, err := os.ReadFile(file)
	mustBench(b, err)
	reading := func(path string, may plugins.Capability) benchPolicy {
		module, err := wasm.Attach(code, plugins.Manifest{
			Name: "fields", Version: "1", Kinds: []plugins.Kind{plugins.Compaction}, ABIMinor: plugins.FieldsMinor,
			DropSuperseded: true, Fields: []string{path},
			Capabilities: []plugins.Capability{plugins.MayReadValues, may},
		})
		mustBench(b, err)
		return benchPolicy{module: module}
	}
	benchFields(b, reading("id", plugins.MayDropLatest), reading("s10", plugins.MayReplace))
}

// benchPolicy is plain compaction, rules or a module.
type benchPolicy struct {
	rules  string
	module []byte
}

func startWithSchemas(b *testing.B) *gateway.Node {
	b.Helper()
	registry := srfake.New()
	b.Cleanup(registry.Close)
	avroSchema, protoSchema := benchSchemas()
	registry.SeedSchema("avro", 1, 1, sr.Schema{Schema: avroSchema})
	registry.SeedSchema("protobuf", 1, 2, sr.Schema{Schema: protoSchema, Type: sr.TypeProtobuf})
	return startTable(b, 1, "", func(c *gateway.Config) { c.SchemaRegistry.URL = registry.URL() })
}

func benchFields(b *testing.B, dropping, redacting benchPolicy) {
	b.Helper()
	node := startWithSchemas(b)
	for _, format := range []string{"json", "avro", "protobuf"} {
		b.Run(format, func(b *testing.B) {
			var plain, drop, redact float64
			for range b.N {
				plain += passSeconds(b, node, format, benchPolicy{})
				drop += passSeconds(b, node, format, dropping)
				redact += passSeconds(b, node, format, redacting)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(plain/float64(b.N), "plain-cpu-s")
			b.ReportMetric(drop/plain, "drop/plain")
			b.ReportMetric(redact/plain, "redact/plain")
		})
	}
}

// A benchmark record has an ID, and pairs of a string and a number.
const benchPairs = 12

func benchSchemas() (avro, protobuf string) {
	avro, protobuf = `{"name": "id", "type": "long"}`, "int64 id = 1;"
	for i := range benchPairs {
		avro += fmt.Sprintf(`, {"name": "s%d", "type": "string"}, {"name": "n%[1]d", "type": "long"}`, i)
		protobuf += fmt.Sprintf("string s%d = %d; int64 n%[1]d = %[3]d;", i, 2+2*i, 3+2*i)
	}
	return `{"type": "record", "name": "R", "fields": [` + avro + `]}`, `syntax = "proto3"; message R {` + protobuf + `}`
}

func benchValue(format string, id int64) (value []byte) {
	text := strings.Repeat("lorem ipsu", 8)
	switch format {
	case "json":
		value = fmt.Appendf(nil, `{"id":%d`, id)
		for i := range benchPairs {
			value = fmt.Appendf(value, `,"s%d":"%s","n%[1]d":%[3]d`, i, text[:65], id)
		}
		return append(value, '}')
	case "avro":
		value = binary.AppendVarint([]byte{0, 0, 0, 0, 1}, id)
		for range benchPairs {
			value = binary.AppendVarint(append(binary.AppendVarint(value, int64(len(text))), text...), id)
		}
		return value
	}
	value = protowire.AppendVarint([]byte{0, 0, 0, 0, 2, 0, 8}, uint64(id))
	for i := range protowire.Number(benchPairs) {
		value = protowire.AppendString(protowire.AppendTag(value, 2+2*i, protowire.BytesType), text[:79])
		value = protowire.AppendVarint(protowire.AppendTag(value, 3+2*i, protowire.VarintType), uint64(id))
	}
	return value
}

const benchRecords = 100_000

// fillValueTable creates the topic "table" anew, with benchRecords records in closed segments.
func fillValueTable(b *testing.B, node *gateway.Node, format string, p benchPolicy) *partition.Owner {
	b.Helper()
	const perBatch = 100
	ctx, api := b.Context(), client.New(node.AdminAddr(), nil)
	settings := map[string]string{
		"cleanup.policy": "compact", "segment.bytes": "134217728", "strandline.ack": "os",
		"strandline.compaction.rules": p.rules, "strandline.value.format": format,
		"strandline.compaction.policy.max.percent": "100",
	}
	if p.module != nil {
		pushed, err := api.PushPolicy(ctx, p.module, "", true)
		mustBench(b, err)
		settings["strandline.compaction.policy"] = pushed.Digest
	}
	mustBench(b, api.DeleteTopic(ctx, "table"))
	_, err := api.CreateTopic(ctx, client.NewTopic{Name: "table", Configs: settings})
	mustBench(b, err)
	o, err := node.Broker().Owner("table", 0)
	mustBench(b, err)
	for first := int64(0); first < benchRecords; first += perBatch {
		var batch []partition.Record
		for id := first; id < first+perBatch; id++ {
			key := fmt.Appendf(nil, "key-%d-%d", id/10, max(id%10, 1))
			batch = append(batch, partition.Record{Key: key, Value: benchValue(format, id)})
		}
		draft, err := o.Draft(batch)
		mustBench(b, err)
		_, err = draft.Append(ctx)
		mustBench(b, err)
	}
	mustBench(b, o.Roll(ctx))
	return o
}

// passSeconds returns the CPU time of the process during one pass over a new topic.
func passSeconds(b *testing.B, node *gateway.Node, format string, p benchPolicy) float64 {
	b.Helper()
	ctx := b.Context()
	o := fillValueTable(b, node, format, p)
	runtime.GC()
	before := processTime(b)
	res, err := o.Compact(ctx)
	took := processTime(b) - before
	if err != nil || len(p.rules)+len(p.module) > 0 && res.PolicyDropped+res.PolicyReplaced < benchRecords/10 {
		b.Fatalf("%+v: %v", res, err)
	}
	return took.Seconds()
}

func processTime(b *testing.B) time.Duration {
	b.Helper()
	var usage syscall.Rusage
	mustBench(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
