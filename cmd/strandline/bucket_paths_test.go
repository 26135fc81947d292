package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/tiers"
)

// addStaleFile leaves a file under root like that of a writer that was killed a day ago.
func addStaleFile(t *testing.T, root string) {
	t.Helper()
	name := filepath.Join(root, "tmp", strings.Repeat("0f", 16))
	for _, err := range []error{
		os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, nil, 0o600),
		os.Chtimes(name, time.Time{}, time.Now().Add(-24*time.Hour)),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func pathsUnder(t *testing.T, root string) (paths []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

func runBucketCheck(t *testing.T, url string) error {
	t.Helper()
	cmd := root()
	cmd.SetArgs([]string{"bucket", "check", url})
	cmd.SetOut(t.Output())
	return cmd.ExecuteContext(t.Context())
}

func TestBucketCommandsLeaveAnUnrelatedDirectoryUnchanged(t *testing.T) {
	s, home := newShell(t), t.TempDir()
	addStaleFile(t, home)
	before, wrong := pathsUnder(t, home), "dir:"+home
	if err := runBucketCheck(t, wrong); err == nil || !strings.Contains(err.Error(), "is not a bucket") {
		t.Error(err)
	}
	s.rejected(1, "is not a bucket", "bucket", "copy", wrong, "dir:"+t.TempDir())
	s.rejected(1, "is not a bucket", "bucket", "copy", wrong, "dir:"+t.TempDir(), "--move")
	s.rejected(1, "is not a bucket", "import", "orders", "--from-bucket", wrong)
	s.rejected(1, "neither empty nor a bucket", "bucket", "copy", s.backUp(t), wrong)
	c := gateway.DefaultConfig()
	c.Bucket, c.DataDir = wrong, t.TempDir()
	_, err := gateway.Rebuild(t.Context(), c, gateway.RebuildDeps{DryRun: true})
	if tiers.KindOf(err) != tiers.UnknownTopicOrPartition {
		t.Error(err)
	}
	if after := pathsUnder(t, home); !slices.Equal(before, after) {
		t.Fatalf("%q became %q", before, after)
	}
}

func TestReadingADirectoryBucketWritesNothing(t *testing.T) {
	s, mount := newShell(t), t.TempDir()
	url := s.backUp(t)
	root := strings.TrimPrefix(url, "dir:")
	addStaleFile(t, root)
	if err := os.Mkdir(filepath.Join(mount, "lost+found"), 0o700); err != nil {
		t.Fatal(err)
	}
	before := pathsUnder(t, root)
	if err := runBucketCheck(t, url); err != nil {
		t.Fatal(err)
	}
	s.must("bucket", "copy", url, "dir:"+mount)
	if after := pathsUnder(t, root); !slices.Equal(before, after) {
		t.Fatalf("%q became %q", before, after)
	}
}

func TestCopyRefusesATargetInsideItsSource(t *testing.T) {
	s, link := newShell(t), filepath.Join(t.TempDir(), "link")
	url := s.backUp(t)
	path := strings.TrimPrefix(url, "dir:")
	if err := os.Symlink(path, link); err != nil {
		t.Fatal(err)
	}
	before := pathsUnder(t, path)
	const store = "?endpoint=http://127.0.0.1:1"
	for _, c := range []struct {
		source, target string
		inside         bool
	}{
		{url, url + "/new", true},
		{url, "dir:" + link + "/new/er", true},
		{url, url + "-new", false},
		{"s3://logs" + store, "s3://logs/new" + store + "/&profile=new", true},
		{"s3://logs/a/" + store, "s3://logs/a/b" + store, true},
		{"s3://logs/a" + store, "s3://logs/ab" + store, false},
		{"s3://logs" + store, "s3://logs/new" + store + "0", false},
	} {
		if isInside(c.target, c.source) != c.inside {
			t.Errorf("%+v", c)
		}
	}
	s.rejected(2, "is inside", "bucket", "copy", url, url+"/new")
	if after := pathsUnder(t, path); !slices.Equal(before, after) {
		t.Fatalf("%q became %q", before, after)
	}
}
