package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/strandline-io/strandline/cmd/strandline/internal/bench"
	"github.com/strandline-io/strandline/cmd/strandline/internal/doctor"
	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/testenv/loopback"
)

// run runs a command line as main does and returns what it printed.
func run(t *testing.T, args ...string) (stdout string, err error) {
	t.Helper()
	var out, errs bytes.Buffer
	cmd := root()
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	cmd.SetErr(&errs)
	err = cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// isUsage reports whether the program would exit with 2.
func isUsage(err error) bool {
	_, ok := errors.AsType[usageError](err)
	return ok
}

// parse decodes JSON and rejects unknown fields.
func parse(t *testing.T, s string, v any) {
	t.Helper()
	dec := json.NewDecoder(strings.NewReader(s))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		t.Fatalf("%v in %s", err, s)
	}
}

func TestBenchCommands(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	at := c.ListenAddrs()[0]
	out, err := run(t, "bench", "produce", "-b", at, "--create", "--partitions", "2", "--replicas", "1", "--records", "300", "--record-size", "1KiB", "--json")
	if err != nil {
		t.Fatal(err)
	}
	var rep bench.Report
	parse(t, out, &rep)
	if rep.Records != 300 || rep.Bytes != 300<<10 || rep.Partitions != 2 || rep.Topic != bench.TopicPrefix || rep.Latency.Count != 300 {
		t.Errorf("%+v", rep)
	}
	if out, err = run(t, "bench", "consume", "-b", at, "--verify", "--json"); err != nil {
		t.Fatal(err)
	}
	rep = bench.Report{}
	parse(t, out, &rep)
	if rep.Records != 300 || rep.Verify.Records != 300 || rep.Verify.Missing != 0 {
		t.Errorf("%+v", rep)
	}
	if out, err = run(t, "bench", "group", "-b", at, "--members", "1", "--duration", "10ms", "--rebalances", "1", "--heartbeat", "10ms"); err != nil || !strings.Contains(out, "2 partitions, 1 member,") {
		t.Errorf("%v: %s", err, out)
	}
	if out, err = run(t, "bench", "cold", "-b", at, "--cleanup"); err != nil || !strings.Contains(out, "cold "+bench.TopicPrefix) || !strings.Contains(out, "note: without --admin") {
		t.Errorf("%v: %s", err, out)
	}
	if out, err = run(t, "bench", "consume", "-b", at); err == nil || isUsage(err) || out != "" {
		t.Errorf("a topic that is gone: %v, %s", err, out)
	}
}

func TestBenchUsage(t *testing.T) {
	for _, args := range [][]string{
		{"produce", "extra"},
		{"produce", "--records", "-1"},
		{"produce", "--record-size", "1"},
		{"produce", "--record-size", "many"},
		{"produce", "--record-size", "3GiB"},
		{"produce", "--brokers", " , "},
		{"produce", "--topic", ""},
		{"produce", "--acks", "two"},
		{"produce", "--set", "no value"},
		{"consume", "--concurrency", "0"},
		{"consume", "--fetch-bytes", "4GiB"},
		{"cold", "--evict"},
		{"cold", "--bucket", "dir:" + t.TempDir()},
		{"cold", "--range-bytes", "0"},
		{"group", "--protocol", "streams"},
		{"group", "--create", "--members", "4", "--partitions", "4"},
		{"group", "--members", "0"},
		{"group", "--heartbeat", "0s"},
		{"group", "--duration", "0s", "--rebalances", "0"},
		{"rebuild", "--segments", "0"},
		{"rebuild", "--bucket", "gopher:x"},
		{"nothing"},
	} {
		if args[0] != "rebuild" && args[0] != "nothing" {
			args = append([]string{args[0], "--brokers", loopback.Closed(t)}, args[1:]...)
		}
		if out, err := run(t, append([]string{"bench"}, args...)...); !isUsage(err) || out != "" {
			t.Errorf("%q: %v, %s", args, err, out)
		}
	}
}

func TestBenchRebuildCommand(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	scratch := t.TempDir()
	for _, args := range [][]string{nil, {"--bucket", "dir:" + scratch}} {
		out, err := run(t, append([]string{"bench", "rebuild", "--segments", "12", "--partitions", "3", "--companion-bytes", "1KiB", "--json"}, args...)...)
		if err != nil {
			t.Fatal(err)
		}
		var rep bench.RebuildReport
		parse(t, out, &rep)
		if rep.Segments != 12 || rep.Known != 6 || rep.Dry.Seconds <= 0 || rep.Real.Seconds <= 0 {
			t.Errorf("%+v", rep)
		}
	}
	for _, dir := range []string{scratch, os.Getenv("TMPDIR")} {
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("left behind in %s: %v, %v", dir, left, err)
		}
	}
}

func TestOwnPrefix(t *testing.T) {
	for in, want := range map[string]string{
		"":                       "dir:/scratch/bucket",
		"dir:/x":                 "dir:/x/strandline-bench-",
		"s3://b?region=r":        "s3://b/strandline-bench-",
		"s3://b/p/?driver=minio": "s3://b/p/strandline-bench-",
	} {
		got, err := ownPrefix(in, "/scratch")
		if err != nil || !strings.HasPrefix(got, want) {
			t.Errorf("%q: %q, %v", in, got, err)
		}
		if _, query, ok := strings.Cut(in, "?"); ok && !strings.HasSuffix(got, "?"+query) {
			t.Errorf("%q has lost its options: %q", in, got)
		}
		if again, _ := ownPrefix(in, "/scratch"); in != "" && again == got {
			t.Errorf("%q: not a prefix of its own: %q", in, got)
		}
	}
}

func TestDoctorCommand(t *testing.T) {
	root := t.TempDir()
	args := []string{
		"doctor", "--data-dir", filepath.Join(root, "data"), "--bucket", "dir:" + filepath.Join(root, "bucket"),
		"--kafka-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--kafka-max-connections", "100",
	}
	out, err := run(t, append(args, "--json")...)
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	var rep doctor.Report
	parse(t, out, &rep)
	if rep.Status == doctor.Failed || len(rep.Checks) < 8 {
		t.Errorf("%+v", rep)
	}
	if out, err = run(t, args...); err != nil || !strings.Contains(out, "disk.sync") {
		t.Errorf("%v: %s", err, out)
	}
	// A failure exits with 1 in every output format, and a usage error with 2.
	bad := append(args, "--bucket", "ftp:unsupported")
	if out, err = run(t, append(bad, "--json")...); err == nil || isUsage(err) || !strings.Contains(err.Error(), "checks failed") {
		t.Errorf("%v: %s", err, out)
	}
	parse(t, out, &rep)
	if rep.Status != doctor.Failed {
		t.Errorf("%+v", rep)
	}
	if _, err = run(t, append(args, "--node-id", "x")...); !isUsage(err) {
		t.Error(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	cmd := doctorCommand()
	cmd.SetArgs(args[1:])
	cmd.SetOut(&bytes.Buffer{})
	if err := cmd.ExecuteContext(ctx); err == nil || err.Error() != "interrupted" {
		t.Error(err)
	}
}

// TestServeRejectsInvalidConfiguration expects exit status 2, both for invalid syntax and for an
// invalid resource.
func TestServeRejectsInvalidConfiguration(t *testing.T) {
	data, gone := t.TempDir(), "dir:"+filepath.Join(t.TempDir(), "gone")
	if err := os.WriteFile(filepath.Join(data, gateway.StartsFile), []byte("0\na\nend\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for wantText, args := range map[string][]string{
		"not expanded":        {"--data-dir", "~/data"},
		"mount the directory": {"--data-dir", data, "--bucket", gone},
		"two slashes":         {"--data-dir", data, "--bucket", "s3:/logs"},
		"data_dir is no":      {"--bucket", "memory:"},
	} {
		args = append([]string{"serve", "--kafka-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"}, args...)
		if _, err := run(t, args...); !isUsage(err) || !strings.Contains(err.Error(), wantText) {
			t.Errorf("%v: %v", args, err)
		}
	}
}

func TestUsageErrors(t *testing.T) {
	for line, want := range map[string]string{
		"srve":                          `strandline: unknown command "srve": did you mean "serve"? (see strandline --help)`,
		"topic lst":                     `strandline topic: unknown command "lst": did you mean "list"? (see strandline topic --help)`,
		"topic xyzzy":                   `strandline topic: unknown command "xyzzy" (see strandline topic --help)`,
		"topic config t retention.ms=5": `strandline topic config: retention.ms=5 looks like a setting; put --set before it`,
		"serve --data":                  `strandline: unknown flag: --data (see strandline serve --help)`,
	} {
		_, err := run(t, strings.Fields(line)...)
		if !isUsage(err) || errorText(err) != want {
			t.Errorf("%s: %s", line, errorText(err))
		}
	}
}

// The --data alias still works.
func TestRebuildDataFlag(t *testing.T) {
	out, err := run(t, "rebuild", "--help")
	if err != nil || !strings.Contains(out, "--data-dir string") || strings.Contains(out, "--data ") {
		t.Errorf("%v: %s", err, out)
	}
	for _, flag := range []string{"--data", "--data-dir"} {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, "orders-0"), 0o750); err != nil {
			t.Fatal(err)
		}
		if _, err := run(t, "rebuild", "--bucket", "dir:"+t.TempDir(), flag, dir); err == nil || !strings.Contains(err.Error(), dir) {
			t.Errorf("%s: %v", flag, err)
		}
	}
}
