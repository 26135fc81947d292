package backup

import (
	"archive/zip"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

func TestEveryObjectOfTheReleasesHasOurShape(t *testing.T) {
	archives, _ := filepath.Glob("../../testenv/released/testdata/*/*.zip")
	seen := 0
	for _, name := range archives {
		archive, err := zip.OpenReader(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range archive.File {
			if _, key, ok := strings.Cut(f.Name, "/objects/"); ok && !f.FileInfo().IsDir() {
				seen++
				if !OwnKey(key) || OwnKey(key+"/notes") || OwnKey("old/"+key) {
					t.Errorf("%s: %s", name, key)
				}
			}
		}
		archive.Close()
	}
	if seen < 100 {
		t.Fatalf("the fixtures have only %d objects", seen)
	}
}

func TestRareObjectsAreCopied(t *testing.T) {
	for _, key := range []string{
		"cluster/snapshot/0000000001-00000000000000000002-0000000003.ABCDEFGHIJKLMNOPQRSTUVWX27.000000",
		"wal/index/log/0000000001-00000000000000000002.large",
		"datasets/named/a.b/10.deleted",
		"datasets/erase/20260102-030405-abc234.folded",
		"datasets/erase/20260102-030405-abc234.0.11",
		"policies/versions/a_b/1.0.0-rc.1=build",
		"policies/journal/0/018000000000000000000.json.gz",
		remote.ProducersKey(tiers.PartitionID{Index: 1}),
	} {
		if !copied(key) {
			t.Error(key)
		}
	}
}

// A backup lacks any key that keys.go does not know, so each new write to the bucket must be compared with it.
func TestEveryWriteToTheBucketIsKnown(t *testing.T) {
	known := map[string]int{
		"gateway/backup/head.go":                  1,
		"gateway/backup/transfer.go":              1,
		"gateway/control/claim.go":                1,
		"gateway/control/downgrade.go":            1,
		"gateway/control/journal.go":              1,
		"gateway/control/level.go":                1,
		"gateway/control/snapshot.go":             1,
		"gateway/internal/cluster/health.go":      1,
		"gateway/internal/dataset/store.go":       2,
		"gateway/internal/erase/submit.go":        4,
		"gateway/internal/erase/survivors.go":     2,
		"gateway/internal/recovery/refillcopy.go": 3,
		"gateway/internal/recovery/refillgaps.go": 1,
		"gateway/internal/trash/manifest.go":      1,
		"gateway/internal/trash/repair.go":        1,
		"gateway/internal/trash/rewrite.go":       1,
		"gateway/policies/datasetrestore.go":      1,
		"gateway/policies/datasets.go":            2,
		"gateway/policies/journalcluster.go":      1,
		"gateway/policies/push.go":                3,
		"gateway/rebuild/damaged.go":              1,
		"gateway/rebuild/repeat.go":               1,
		"gateway/rebuild/salvage.go":              1,
		"tiers/internal/upload/producers.go":      1,
		"tiers/internal/upload/upload.go":         1,
		"tiers/wal/fence.go":                      1,
		"tiers/wal/writer.go":                     1,
	}
	write, root := regexp.MustCompile(`remote\.PutOptions\{|Sets\.Put(Table)?\(`), os.DirFS("../..")
	visit := func(name string, _ fs.DirEntry, err error) error {
		if name == "tiers/remote" { // drivers and self-tests
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(root, name)
		if n := len(write.FindAll(text, -1)); n != known[name] {
			t.Errorf("%s has %d writes, not %d: make sure that keys.go has their keys, and update this table",
				name, n, known[name])
		}
		return err
	}
	for _, folder := range []string{"gateway", "tiers"} {
		if err := fs.WalkDir(root, folder, visit); err != nil {
			t.Fatal(err)
		}
	}
}
