package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
)

func TestRefusalToStartEndsWithACommandThatWorks(t *testing.T) {
	for name, c := range map[string]struct {
		harm        func(dir string) error
		next, shows string
	}{
		"lost disk": {os.RemoveAll, "recover", "restore the node from the bucket"},
		"lost database": {
			func(dir string) error { return os.Remove(filepath.Join(dir, gateway.ControlFile)) },
			"recover", "keep the records on the disk",
		},
		"corrupt database": {
			func(dir string) error {
				return os.WriteFile(filepath.Join(dir, gateway.ControlFile), []byte(strings.Repeat("x", 8192)), 0o600)
			},
			"recover", "keep the records on the disk",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, bucket := t.TempDir(), "dir:"+t.TempDir()
			config := gateway.DefaultConfig()
			config.DataDir, config.Bucket = dir, bucket
			config.Kafka.Listen, config.Admin.Listen = "127.0.0.1:0", "127.0.0.1:0"
			n, err := gateway.Start(t.Context(), config, gateway.Deps{})
			if err != nil {
				t.Fatal(err)
			}
			s := &shell{t: t, admin: n.AdminAddr()}
			s.must("topic", "create", "kept")
			s.with("a\n").must("topic", "produce", "kept")
			if err := n.Stop(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := c.harm(dir); err != nil {
				t.Fatal(err)
			}
			_, err = run(t, "serve", "--data-dir", dir, "--bucket", bucket,
				"--kafka-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0")
			_, next, _ := strings.Cut(err.Error(), "\nnext: strandline ")
			if !strings.HasPrefix(next, c.next+" --") {
				t.Fatal(err)
			}
			if out, err := run(t, strings.Fields(next)...); !isUsage(err) || !strings.Contains(out, c.shows) {
				t.Errorf("%s without consent: %v\n%s", next, err, out)
			}
			if out, err := run(t, strings.Fields(next+" --yes")...); err != nil || !strings.Contains(out, "done; now") {
				t.Errorf("%s: %v\n%s", next, err, out)
			}
			if n, err = gateway.Start(t.Context(), config, gateway.Deps{}); err != nil {
				t.Fatal(err)
			}
			s.admin = n.AdminAddr()
			if out := s.must("topic", "consume", "kept"); out != "a\n" {
				t.Errorf("the topic has %q", out)
			}
			if err := n.Stop(t.Context()); err != nil {
				t.Fatal(err)
			}
		})
	}
}

func TestNextCommandKeepsTheExitCodeAndHidesSecrets(t *testing.T) {
	_, err := run(t, "serve", "--data-dir", "/my data", "--bucket", "gopher:x", "--s3-secret-key", "hunter2",
		"--control", "postgres://app:hunter2@127.0.0.1:1/db?password=hunter2")
	text := err.Error()
	if !isUsage(err) || !strings.Contains(text, "\nnext: strandline doctor ") ||
		!strings.Contains(text, "--data-dir='/my data'") || strings.Contains(text, "hunter2") {
		t.Error(err)
	}
}
