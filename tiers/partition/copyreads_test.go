package partition

import (
	"bytes"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
)

func TestUploadReadsTheSegmentTwiceAndBuildsItsIndexes(t *testing.T) {
	w := newWorld(t)
	faulty := fsys.NewFaulty(w.fs)
	w.files = faulty
	d := w.drive()
	d.fill(20)
	d.roll()
	d.runAll()
	var read int64
	for _, op := range faulty.Ops(fsys.OpRead) {
		if strings.HasSuffix(op.Name, ".log") {
			read += int64(op.Len)
		}
	}
	row := d.s.rowList()[0]
	if read != 2*row.Size {
		t.Errorf("read %d bytes to upload %d", read, row.Size)
	}
	raw := make([]byte, row.MetaSize)
	if n, err := w.bucket.ReadAt(t.Context(), remote.MetaKey(row), raw, 0); n < len(raw) {
		t.Fatal(err)
	}
	meta, err := remote.DecodeMeta(raw)
	if err != nil {
		t.Fatal(err)
	}
	want, err := d.View().log.Files.Files(0)
	if err != nil || len(want.OffsetIndex) == 0 {
		t.Fatal(want, err)
	}
	if !bytes.Equal(meta.OffsetIndex, want.OffsetIndex) || !bytes.Equal(meta.TimeIndex, want.TimeIndex) {
		t.Error("the uploaded indexes differ from those of a separate scan")
	}
	d.end()
}
