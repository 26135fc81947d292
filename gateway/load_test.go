package gateway

import (
	"os"
	"strconv"
	"strings"
	"testing"
)

func TestAllSourcesShareOneSyntax(t *testing.T) {
	for key, c := range map[string][2]string{
		"cache.bytes":                     {"1.5GiB", "1536MiB"},
		"groups.offsets_retention":        {"1d12h", "36h0m0s"},
		"topics.auto_create":              {"FALSE", "false"},
		"log.level":                       {"WARN", "warn"},
		"bucket":                          {"dir:/bucket \r", "dir:/bucket"},
		"topics.defaults.retention_ms":    {"1d", "86400000"},
		"topics.defaults.retention_bytes": {"1GB", "1000000000"},
		"kafka.listeners.x.listen":        {"127.0.0.1:0", "127.0.0.1:0"},
	} {
		s := setting{key: key}
		for _, src := range []Sources{
			{File: writeConfig(t, 0o600, key+": "+strconv.Quote(c[0])+"\n---\n")},
			{Environ: []string{s.envName() + "=" + c[0]}},
			{Flags: map[string]string{s.flagName(): c[0]}},
		} {
			if got := entry(t, load(t, src), key); got.Value != c[1] {
				t.Errorf("got %+v, want %s", got, c[1])
			}
		}
	}
}

func TestExistingDirectoryKeepsTrailingSpace(t *testing.T) {
	dir := t.TempDir() + "/d\r"
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	l := load(t, Sources{Environ: []string{"STRANDLINE_DATA_DIR=" + dir, "STRANDLINE_BUCKET=dir:" + dir}})
	if l.DataDir != dir || l.Bucket != "dir:"+dir || len(l.Warnings) != 2 {
		t.Errorf("%q, %q, warnings %q", l.DataDir, l.Bucket, l.Warnings)
	}
}

func TestKubernetesServiceVariablesAreIgnored(t *testing.T) {
	l := load(t, Sources{Environ: strings.Fields(`STRANDLINE_PORT=tcp://x:1 STRANDLINE_SERVICE_HOST=x STRANDLINE_SERVICE_PORT_KAFKA=1
		STRANDLINE_PORT_9092_TCP_ADDR=x STRANDLINE_ADMIN_SERVICE_PORT=1 STRANDLINE_KAFKA_PORT=9093`)})
	if len(l.Warnings) != 1 || !strings.Contains(l.Warnings[0], "STRANDLINE_KAFKA_PORT") {
		t.Errorf("warnings %q", l.Warnings)
	}
}

func TestS3PrefixKeepsTrailingSpace(t *testing.T) {
	for given, want := range map[string]string{
		"s3://logs/p ":          "s3://logs/p ",
		"s3://logs/p\u00a0":     "s3://logs/p\u00a0",
		"s3://logs/p\r":         "s3://logs/p",
		" s3://logs/p ":         "s3://logs/p",
		"s3://logs ":            "s3://logs",
		"s3://logs/p?region=r ": "s3://logs/p?region=r",
	} {
		l := load(t, Sources{Environ: []string{"STRANDLINE_BUCKET=" + given}})
		if l.Bucket != want || (len(l.Warnings) == 1) != (given == want) {
			t.Errorf("%q became %q, with warnings %q", given, l.Bucket, l.Warnings)
		}
	}
}
