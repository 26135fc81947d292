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

// rustDriver calls the example's own function, as often as the first argument says, on the second.
const rustDriver = `
fn main() {
    let args: Vec<String> = std::env::args().collect();
    for _ in 0..args[1].parse().unwrap() {
        assert!(is_deleted(unsafe { std::ptr::read_volatile(&args[2].as_bytes()) }));
    }
}
`

// buildNative builds the parse-json example in dir as a program for this machine.
func buildNative(b *testing.B, dir string) (program string) {
	b.Helper()
	source, _ := os.ReadFile(filepath.Join(dir, "policy.rs"))
	manifest, _ := os.ReadFile(filepath.Join(dir, "Cargo.toml"))
	writeFile(b, filepath.Join(dir, "native.rs"), string(source)+rustDriver)
	writeFile(b, filepath.Join(dir, "Cargo.toml"), string(manifest)+"[[bin]]\nname = \"native\"\npath = \"native.rs\"\n")
	build := exec.Command("cargo", "build", "--release", "--bin", "native", "--target-dir", "target")
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	return filepath.Join(dir, "target", "release", "native")
}

func processTime() time.Duration {
	var usage syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkPolicySpeed compares the CPU time of the parse-json example on 1 KiB of JSON with that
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
	dir, module := buildExample(b, "parse-json", "rust")
	program, run := buildNative(b, dir), beginCompiled(b, module)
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
