package main

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	neturl "net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/importer"
	wait "github.com/strandline-io/strandline/testenv/await"
)

// backUp returns the URL of a new backup of the node's bucket.
func (s *shell) backUp(t *testing.T) string {
	t.Helper()
	url := "dir:" + t.TempDir()
	target, err := new(bucketFlags).open(t.Context(), url, targetBucket)
	if err != nil {
		t.Fatal(err)
	}
	copier := backup.NewCopier(s.bucket.Clone(), target, backup.Options{Lease: time.Hour})
	defer copier.Close()
	if _, err := copier.Round(t.Context()); err != nil {
		t.Fatal(err)
	}
	return url
}

func TestRepairRestoresSegmentsModulesAndDataSets(t *testing.T) {
	s, keys := newShell(t), filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(keys, []byte("k\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.must("topic", "config", "orders", "--set", "local.retention.bytes=1")
	s.must("topic", "retain", "orders")
	want := s.must("topic", "consume", "orders/0")
	s.must("policy", "push", moodyFile(t, "1", "by rule"))
	s.must("policy", "dataset", "push", "gone", keys)
	s.must("topic", "create", "judged", "--set", "strandline.retention.policy=moody")
	s.must("topic", "create", "filtered", "--set", "cleanup.policy=compact",
		"--set", "strandline.compaction.rules=- drop: listed(key)", "--set", "strandline.compaction.policy.dataset=gone")
	policies := func() []string { return append(s.bucket.Keys("policies/"), s.bucket.Keys("datasets/")...) }
	url, lost := s.backUp(t), policies()
	if err := s.bucket.Delete(t.Context(), append(s.bucket.Keys("topics/"), lost...)...); err != nil {
		t.Fatal(err)
	}
	s.rejected(1, "the backup is of cluster", "bucket", "copy", newShell(t).backUp(t), "--repair")
	s.shows("dataset=gone@1: restored from the backup", "bucket", "copy", url, "--repair")
	if got := s.must("topic", "consume", "orders/0"); got != want || !slices.Equal(policies(), lost) {
		t.Fatalf("records %q, objects %q", got, policies())
	}
	s.shows("repaired: 0, unreadable: 0", "bucket", "copy", url, "--repair")
}

func TestVerifyAndSweepReportLostPoliciesAndTrash(t *testing.T) {
	s := newShell(t)
	lose := func(keys []string, want string) {
		t.Helper()
		if err := s.bucket.Delete(t.Context(), keys...); err != nil {
			t.Fatal(err)
		}
		s.rejected(1, want, "verify")
		s.rejected(1, want, "sweep")
	}
	s.must("policy", "push", moodyFile(t, "1", "by rule"))
	earlier := s.bucket.Keys("policies/")
	s.must("policy", "push", moodyFile(t, "2", "by rule"))
	s.must("topic", "create", "judged", "--set", "strandline.retention.policy=moody@1")
	s.must("topic", "config", "judged", "--set", "strandline.retention.policy=moody@2")
	url := s.backUp(t)
	lose(earlier, "modules or data sets are missing")
	s.must("verify", "orders")
	s.shows("restored from the backup", "bucket", "copy", url, "--repair")
	s.must("verify")

	s.must("topic", "purge", "orders", "--yes")
	lose(s.bucket.Keys("topics/"), "the trash has lost objects")
	s.must("verify", "orders/1")
	s.shows("orders/0: the trash has lost", "bucket", "copy", url, "--repair")
	s.must("trash", "empty", "--all", "--yes")
	s.must("verify")
}

func TestRepairRestoresTheTrash(t *testing.T) {
	s := newShell(t)
	api := client.New(s.admin, nil)
	if err := errors.Join(api.Roll(t.Context(), "orders", 0), api.Copy(t.Context(), "orders", 0, true)); err != nil {
		t.Fatal(err)
	}
	want, earlier := s.must("topic", "consume", "orders/0"), s.backUp(t)
	s.must("topic", "purge", "orders", "--yes")
	later := s.backUp(t)
	// The earlier backup has the segments as those of a live log, and no manifest.
	for url, prefixes := range map[string][]string{earlier: {"topics/"}, later: {"topics/", "trash/"}} {
		for _, prefix := range prefixes {
			if err := s.bucket.Delete(t.Context(), s.bucket.Keys(prefix)...); err != nil {
				t.Fatal(err)
			}
		}
		s.shows("of the trash: restored from the backup", "bucket", "copy", url, "--repair")
		s.must("verify")
	}
	s.shows("repaired: 0, unreadable: 0", "bucket", "copy", later, "--repair")
	s.must("topic", "restore", "orders", "--as", "back")
	if got := s.must("topic", "consume", "back/0"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRepairOfADeletedTopicsTrashSucceeds(t *testing.T) {
	s := newShell(t)
	s.must("topic", "purge", "orders", "--yes") // unlike a deletion, it returns after its upload
	url, trash := s.backUp(t), s.bucket.Keys("topics/")
	s.must("topic", "delete", "orders", "--yes")
	wait.Success(t, "the end of the deletion", func() error {
		if listed := s.must("status"); !strings.Contains(listed, "partitions: 0,") {
			return errors.New(listed)
		}
		return nil
	})
	if err := s.bucket.Delete(t.Context(), trash...); err != nil {
		t.Fatal(err)
	}
	s.shows("of the trash: restored from the backup", "bucket", "copy", url, "--repair")
}

func TestRepairReportsOnlyWhatBecameReadable(t *testing.T) {
	unreadable := []client.Unreadable{
		{From: 0, End: 12, Tier: "none"},
		{From: 20, End: 30, Tier: "local"},
		{From: 60, End: 70, Tier: "remote"},
		{From: 100, End: 110, Tier: "remote"},
	}
	got := readableParts(importer.Range{Start: 10, End: 100}, unreadable)
	if want := []importer.Range{{Start: 12, End: 60}, {Start: 70, End: 100}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The node lacks the route that shows its history, as one of release 0.6.0 does.
func TestRepairRestoresADataSetOnlyFromATrustedBackup(t *testing.T) {
	s, keys := newShell(t), filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(keys, []byte("k\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.must("policy", "dataset", "push", "gone", keys)
	s.must("topic", "create", "filtered", "--set", "cleanup.policy=compact",
		"--set", "strandline.compaction.rules=- drop: listed(key)", "--set", "strandline.compaction.policy.dataset=gone")
	from := s.backUp(t)
	if err := s.bucket.Delete(t.Context(), s.bucket.Keys("datasets/")...); err != nil {
		t.Fatal(err)
	}
	routes := http.NewServeMux()
	routes.Handle("/v1/starts", http.NotFoundHandler())
	routes.Handle("/", httputil.NewSingleHostReverseProxy(&neturl.URL{Scheme: "http", Host: s.admin}))
	older := httptest.NewServer(routes)
	defer older.Close()
	s.admin = older.Listener.Addr().String()

	s.rejected(1, "repeat with --trust-backup", "bucket", "copy", from, "--repair")
	s.rejected(2, "--trust-backup needs --repair", "bucket", "copy", from, "--trust-backup")
	s.shows("dataset=gone@1: restored from the backup", "bucket", "copy", from, "--repair", "--trust-backup")
}
