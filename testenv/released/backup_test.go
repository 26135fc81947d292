package released

import (
	"os"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv/binary"
)

// The data is that of 0.1.0, so only the mark locks a release out.
func TestNoReleaseUsesABackupOrARetiredBucket(t *testing.T) {
	t.Parallel()
	binary.Release(t, releases[0])
	dir := extract(t, "0.1.0/node") + "/stopped"
	source, target := "dir:"+dir+"/bucket", "dir:"+dir+"/new"
	lockedOut := func(bucket, state string) {
		for _, release := range releases {
			data := t.TempDir()
			must(t, os.CopyFS(data, os.DirFS(dir+"/data")))
			want := "flags 0x8"
			if hasLevel4(release) { // it can read the mark
				want = state
			}
			expectNoStart(t, release, options(t, dir, "STRANDLINE_BUCKET="+bucket, "STRANDLINE_DATA_DIR="+data), want)
			_, errs, err := binary.Run(t.Context(), binary.Release(t, release), nil,
				"rebuild", "--data-dir", t.TempDir(), "--bucket", bucket)
			if err == nil || !strings.Contains(errs, want) {
				t.Errorf("a rebuild by %s on %s: %v\n%s", release, bucket, err, errs)
			}
		}
	}
	run(t, "bucket", "copy", source, target)
	lockedOut(target, "is a backup")
	run(t, "bucket", "copy", source, target, "--move")
	lockedOut(source, "has moved to")
	n, _ := serveRelease(t, "0.1.0", options(t, dir, "STRANDLINE_BUCKET="+target))
	n.checkRecords("tiered", 0, 35)
}

func TestReleasedBackupIsPromoted(t *testing.T) {
	t.Parallel()
	for _, release := range releases[4:] { // the first with backups
		for name, end := range map[string]int64{"as written": 30, "after another round": 35} {
			t.Run(release+"/"+name, func(t *testing.T) {
				t.Parallel()
				root := extract(t, release+"/node")
				dir, backup := root+"/backup", "dir:"+root+"/backup/bucket"
				if name == "after another round" {
					run(t, "bucket", "copy", "dir:"+root+"/killed/bucket", backup)
				}
				run(t, "bucket", "check", "--deep", backup)

				other, _ := serve(t, t.TempDir())
				other.run("import merged --from-bucket " + backup)
				other.checkRecords("merged", 0, 15)

				run(t, rebuildArgs(dir, "--promote")...)
				n, _ := serve(t, dir, fixtureSettings...)
				n.resumeDeletion(true)
				n.checkFixture(release, end)
				n.extend(release, end)
				n.restorePending(release, false)
				n.checkExtended(release, end)
			})
		}
	}
}

func TestReleasePromotesANewBackup(t *testing.T) {
	t.Parallel()
	for _, release := range releases[4:] {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			old, root := binary.Release(t, release), extract(t, release+"/node")
			dir := root + "/backup"
			run(t, "bucket", "copy", "dir:"+root+"/killed/bucket", "dir:"+dir+"/bucket")
			if _, errs, err := binary.Run(t.Context(), old, nil, rebuildArgs(dir, "--promote")...); err != nil {
				t.Fatalf("promote: %v\n%s", err, errs)
			}
			n, _ := serveRelease(t, release, options(t, dir, fixtureSettings...))
			n.resumeDeletion(true)
			n.checkFixture(release, 35)
		})
	}
}
