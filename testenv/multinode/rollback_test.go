package multinode

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestRebuildInPlaceComparesTheBucketWithThePreviousDatabase(t *testing.T) {
	t.Parallel()
	original, older := t.TempDir(), t.TempDir()
	r := newRig(t, stableLease, "STRANDLINE_BUCKET=dir:"+original)
	r.env = slices.DeleteFunc(r.env, func(v string) bool { return strings.HasPrefix(v, "STRANDLINE_S3_") })
	r.start(1)
	r.create("t", [][]int32{{1}}, "retention.ms=3600000")
	r.eventually(func() error { // a temporary file can vanish during the copy
		r.must(os.RemoveAll(older))
		return os.CopyFS(older, os.DirFS(original))
	})
	r.cli("topic", "config", "t", "--set", "retention.ms=-1", r.at(1))
	r.stop(1)

	rebuild := []string{"rebuild", "--in-place", "--dry-run", "--control", r.pg.URL("second")}
	const suspended = "will be suspended for t: the previous control database was not compared"
	r.contains(r.cli(rebuild...), "--previous-control does not name it", suspended)
	rebuild = append(rebuild, "--previous-control", r.pg.URL(r.schema))
	r.contains(r.cli(rebuild...), "nothing is missing")
	r.env = append(r.env, "STRANDLINE_BUCKET=dir:"+older)
	out, _ := r.run(rebuild...)
	r.contains(out, "the bucket is older than the previous control database", "will be suspended for t")
}
