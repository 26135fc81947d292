package multinode

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestOutdatedBucketNeedsATakeOver(t *testing.T) {
	t.Parallel()
	original, older := t.TempDir(), t.TempDir()
	r := newRig(t, stableLease, "STRANDLINE_BUCKET=dir:"+original)
	r.env = slices.DeleteFunc(r.env, func(v string) bool { return strings.HasPrefix(v, "STRANDLINE_S3_") })
	upload := func(from, end int) {
		r.produce("t", values("v", from, end))
		r.cli("topic", "roll", "t", r.at(1))
		r.cli("topic", "copy", "t", r.at(1))
	}
	r.start(1, 2)
	r.create("t", [][]int32{{2, 1}})
	upload(0, 10)
	r.eventually(func() error { // a temporary file can vanish during the copy
		r.must(os.RemoveAll(older))
		return os.CopyFS(older, os.DirFS(original))
	})
	upload(10, 30)

	r.env = append(r.env, "STRANDLINE_BUCKET=dir:"+older)
	r.stop(1)
	r.rejected(r.tryStart(1), "the running nodes write to another bucket")
	r.stop(2)
	r.rejected(r.tryStart(1), "strandline recover")
	r.nodes[1].args = []string{"--take-over"}
	r.start(1)
	r.start(2)
	r.awaitLog(1, "the bucket has every uploaded segment")

	r.stop(1, 2)
	r.wipe(1, 2)
	r.nodes[1].args = nil
	r.cli("rebuild", "--control", r.pg.URL("second"))
	r.useSchema("second")
	r.start(1, 2)
	r.expect("t", values("v", 0, 30))
}
