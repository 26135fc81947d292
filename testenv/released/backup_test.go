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
	lockedOut := func(bucket string) {
		for _, release := range releases {
			data := t.TempDir()
			must(t, os.CopyFS(data, os.DirFS(dir+"/data")))
			const want = "flags 0x8"
			expectNoStart(t, release, options(t, dir, "STRANDLINE_BUCKET="+bucket, "STRANDLINE_DATA_DIR="+data), want)
			_, errs, err := binary.Run(t.Context(), binary.Release(t, release), nil,
				"rebuild", "--data-dir", t.TempDir(), "--bucket", bucket)
			if err == nil || !strings.Contains(errs, want) {
				t.Errorf("a rebuild by %s on %s: %v\n%s", release, bucket, err, errs)
			}
		}
	}
	run(t, "bucket", "copy", source, target)
	lockedOut(target)
	run(t, "bucket", "copy", source, target, "--move")
	lockedOut(source)
	n, _ := serveRelease(t, "0.1.0", options(t, dir, "STRANDLINE_BUCKET="+target))
	n.checkRecords("tiered", 0, 35)
}
