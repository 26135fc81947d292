//go:build unix

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/wasm"
)

// The drivers call the example's own function, as often as the first argument says, on the second.
const (
	goDriver = `package main

import (
	"os"
	"strconv"
)

func init() {
	value := []byte(os.Args[2])
	for n, _ := strconv.Atoi(os.Args[1]); n > 0; n-- {
		if !isDeleted(value) {
			os.Exit(1)
		}
	}
}
`
	rustDriver = `
fn main() {
    let args: Vec<String> = std::env::args().collect();
    for _ in 0..args[1].parse().unwrap() {
        assert!(is_deleted(unsafe { std::ptr::read_volatile(&args[2].as_bytes()) }));
    }
}
`
)

// buildNative builds the drop-deleted example in dir as a program for this machine.
func buildNative(b *testing.B, dir, language string) (program string) {
	b.Helper()
	build := exec.Command("go", "build", "-o", "native", ".")
	if program = filepath.Join(dir, "native"); language == "go" {
		writeFile(b, filepath.Join(dir, "driver.go"), goDriver)
	} else {
		source, _ := os.ReadFile(filepath.Join(dir, "policy.rs"))
		manifest, _ := os.ReadFile(filepath.Join(dir, "Cargo.toml"))
		writeFile(b, filepath.Join(dir, "native.rs"), string(source)+rustDriver)
		writeFile(b, filepath.Join(dir, "Cargo.toml"), string(manifest)+"[[bin]]\nname = \"native\"\npath = \"native.rs\"\n")
		build = exec.Command("cargo", "build", "--release", "--bin", "native", "--target-dir", "target")
		program = filepath.Join(dir, "target", "release", "native")
	}
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	return program
}

func processTime() time.Duration {
	var usage syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkPolicySpeed compares the CPU time of the drop-deleted examples on 1 KiB of JSON with that
// of the same code as a native program. It alternates between them, and reports the fastest rounds.
func BenchmarkPolicySpeed(b *testing.B) {
	const records, nativeRecords = 2048, 16384
	value := `{"id":"customer-42","items":[`
	for i := 0; len(value) < 960; i++ {
		value += fmt.Sprintf(`{"sku":"A-%04d","quantity":%d,"price":19.99,"note":"leave at the door"},`, i, i)
	}
	value += `null],"deleted":true}`
	batch := &plugins.Batch{Topic: "bench", Now: 1, Records: make([]plugins.Record, records)}
	for i := range batch.Records {
		batch.Records[i] = plugins.Record{Key: fmt.Append(nil, i), Value: []byte(value)}
	}
	for _, language := range []string{"go", "rust"} {
		b.Run(language, func(b *testing.B) {
			dir, module := buildExample(b, "drop-deleted", language)
			program, run := buildNative(b, dir, language), beginCompiled(b, module)
			fastest, fastestNative := time.Hour, time.Hour
			for b.Loop() {
				began := processTime()
				if verdicts, err := run.Compact(batch); err != nil || !verdicts[records-1].Drop {
					b.Fatal("the record was not dropped: ", err)
				}
				fastest = min(fastest, (processTime()-began)/records)
				native := exec.Command(program, fmt.Sprint(nativeRecords), value)
				if err := native.Run(); err != nil {
					b.Fatal(err)
				}
				fastestNative = min(fastestNative, (native.ProcessState.UserTime()+native.ProcessState.SystemTime())/nativeRecords)
			}
			b.ReportMetric(float64(fastest), "ns/record")
			b.ReportMetric(float64(fastestNative), "native-ns/record")
			b.ReportMetric(float64(fastest)/float64(fastestNative), "x-native")
			b.ReportMetric(float64(run.Close().Fuel)/float64(b.N*records), "fuel/record")
		})
	}
}

// beginCompiled starts a task of a module with a node's default limits.
func beginCompiled(b *testing.B, module string) *wasm.Run {
	b.Helper()
	h, err := wasm.Open(b.Context(), wasm.Config{Dir: b.TempDir(), Compiler: wasm.InProcess{}, Log: hclog.NewNullLogger()})
	if err != nil {
		b.Fatal(err)
	}
	var source wasm.Source
	defaults := gateway.DefaultConfig()
	source.Grant, _ = defaults.Policies.Grant()
	source.Module, _ = os.ReadFile(module)
	policy, err := h.Load(b.Context(), source)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(policy.Close)
	run, err := policy.Begin(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	return run
}
