package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
)

func TestRecoverLeadsFromALostBucketToTheBackup(t *testing.T) {
	t.Parallel()
	config, bucket, backup := gateway.DefaultConfig(), t.TempDir()+"/bucket", "dir:"+t.TempDir()
	config.DataDir, config.Bucket = t.TempDir(), "dir:"+bucket
	config.Kafka.Listen, config.Admin.Listen = "127.0.0.1:0", "127.0.0.1:0"
	flags := []string{"--data-dir", config.DataDir, "--bucket", config.Bucket}
	n, err := gateway.Start(t.Context(), config, gateway.Deps{})
	if err != nil {
		t.Fatal(err)
	}
	s := &shell{t: t, admin: n.AdminAddr()}
	want := func(code int, text string, args ...string) string {
		t.Helper()
		out, err := run(t, append(args, flags...)...)
		got := map[bool]int{true: 2, false: 1}[isUsage(err)]
		if err == nil {
			got = 0
		} else {
			out += err.Error()
		}
		if got != code || !strings.Contains(out, text) {
			t.Fatalf("%s exits with %d, want %d and %q:\n%s", args, got, code, text, out)
		}
		return out
	}
	s.must("topic", "create", "orders")
	s.must("bucket", "copy", config.Bucket, backup)
	s.with("a\n").must("topic", "produce", "orders")
	want(1, "a node is running", "recover", "--yes")
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	want(0, "nothing to recover", "recover")

	if err := os.RemoveAll(bucket); err != nil {
		t.Fatal(err)
	}
	want(2, "\nnext: strandline recover --backup BACKUP --data-dir=", "serve")
	want(1, "is empty or missing", "recover", "--yes")
	want(0, "dry run: nothing was changed", "recover", "--backup", backup, "--dry-run", "--yes")
	want(2, "pass --yes to confirm", "recover", "--backup", backup)

	// Without its log, the record that the database knows as uploaded is lost.
	entries, _ := os.ReadDir(config.DataDir)
	for _, e := range entries {
		if gateway.OfPartition(e) {
			if err := os.RemoveAll(config.DataDir + "/" + e.Name()); err != nil {
				t.Fatal(err)
			}
		}
	}
	out := want(1, "some data is lost", "recover", "--backup", backup, "--yes", "--json")
	var plan gateway.RecoveryPlan
	err = json.NewDecoder(strings.NewReader(out)).Decode(&plan)
	if err != nil || !plan.Applied || plan.Bucket != backup || len(plan.Lost) != 1 || plan.Lost[0].End != 1 {
		t.Errorf("%v: %s", err, out)
	}
	want(1, "lost: orders/0, offsets [0,1)", "recover", "--backup", backup)
}

func TestRecoverPrintsTheRebuildThatAcceptsLostCommits(t *testing.T) {
	t.Parallel()
	config, bucket := gateway.DefaultConfig(), t.TempDir()+"/bucket"
	config.DataDir, config.Bucket = t.TempDir(), "dir:"+bucket
	config.Kafka.Listen, config.Admin.Listen = "127.0.0.1:0", "127.0.0.1:0"
	n, err := gateway.Start(t.Context(), config, gateway.Deps{})
	if err != nil {
		t.Fatal(err)
	}
	s := &shell{t: t, admin: n.AdminAddr()}
	s.must("topic", "create", "orders", "--set", "diskless.enable=true")
	s.with("a\n").must("topic", "produce", "orders")
	if err := errors.Join(n.Stop(t.Context()), os.RemoveAll(bucket+"/objects/wal/index")); err != nil {
		t.Fatal(err)
	}
	_, err = run(t, "recover", "--dry-run", "--data-dir", t.TempDir(), "--bucket", config.Bucket)
	_, next, _ := strings.Cut(fmt.Sprint(err), "\nnext: strandline ")
	if !strings.HasPrefix(next, "rebuild --accept-loss --data-dir=") {
		t.Fatalf("recover returned %v", err)
	}
	if out, _ := run(t, append(strings.Fields(next), "--yes")...); !strings.Contains(out, "orders") {
		t.Errorf("%s printed %s", next, out)
	}
	if out, _ := run(t, append([]string{"recover"}, strings.Fields(next)[2:]...)...); !strings.Contains(out, "intact") {
		t.Errorf("a second recover printed %s", out)
	}
}
