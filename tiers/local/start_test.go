package local

import (
	"bytes"
	"path"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// TestLogStartThatHidesRecords: log-start-offset-checkpoint has no checksum. A value above the
// control database's is ignored if it would hide records. A value that hides nothing, or that the
// control database has, is used.
func TestLogStartThatHidesRecords(t *testing.T) {
	for name, c := range map[string]struct {
		wantText    tiers.Offset // the file
		known, kept tiers.Offset // elsewhere
		first       tiers.Offset // on disk
		want        tiers.Offset
		wantLog     bool
	}{
		"records on disk":          {wantText: 4, known: 0, kept: tiers.NoOffset, want: 0, wantLog: true},
		"the row has it":           {wantText: 4, known: 4, kept: tiers.NoOffset, want: 4},
		"the row has more":         {wantText: 4, known: 6, kept: tiers.NoOffset, want: 4}, // the caller, which knows the row, raises it
		"the row has less":         {wantText: 4, known: 2, kept: tiers.NoOffset, want: 2, wantLog: true},
		"records in the bucket":    {wantText: 3, known: 0, kept: 0, first: 4, want: 0, wantLog: true},
		"bucket behind it":         {wantText: 3, known: 0, kept: 3, first: 4, want: 3},
		"nothing below in any":     {wantText: 4, known: 0, kept: tiers.NoOffset, first: 4, want: 4},
		"above the end of the log": {wantText: 99, known: 0, kept: tiers.NoOffset, want: 0, wantLog: true},
	} {
		t.Run(name, func(t *testing.T) {
			disk := mem.New()
			n, logged := watched(t, disk)
			l := n.open()
			var want []byte
			for range 4 {
				want = append(want, add(t, l, 1, 2)...)
				must(t, l.Roll())
			}
			if c.first > 0 {
				must(t, l.DropBefore(c.first))
			}
			n.close()
			file := path.Join(root, logStartFile)
			must(t, fsys.WriteFileAtomic(disk, file, encodeOffsets(map[tiers.PartitionID]tiers.Offset{partitionID(0): c.wantText}), filePerm))
			var err error
			n.disk, err = OpenDisk(disk, root, n.out)
			must(t, err)
			o := n.options()
			o.Known = func() (tiers.Offset, tiers.Offset) { return c.known, c.kept }
			logged.Reset()
			l, _, err = Open(o)
			must(t, err)
			if l.LogStart() != c.want || l.LogEnd() != 8 || strings.Contains(logged.String(), "would hide") != c.wantLog {
				t.Errorf("log start %d, want %d, end %d\n%s", l.LogStart(), c.want, l.LogEnd(), logged)
			}
			if c.first == 0 && c.want == 0 && !bytes.Equal(content(t, l), want) {
				t.Error("records are hidden")
			}
			n.log = l
			n.close()
			if got := line(t, disk, logStartFile, partitionID(0)); got != c.want {
				t.Errorf("the file has %d afterwards", got)
			}
		})
	}
}

// TestRestartKeepsTheLogUntilItCanBegin: producers that came damaged from a leader cost nothing.
func TestRestartKeepsTheLogUntilItCanBegin(t *testing.T) {
	n := newNode(t, mem.New())
	l := n.open()
	want := add(t, l, 1, 2)
	if err := l.Restart(Start{Producers: []byte("damaged")}); tiers.KindOf(err) != tiers.InvalidRequest || l.Broken() != nil || !bytes.Equal(content(t, l), want) {
		t.Errorf("%v, broken %v, log [%d,%d)", err, l.Broken(), l.LogStart(), l.LogEnd())
	}
	n.close()
}
