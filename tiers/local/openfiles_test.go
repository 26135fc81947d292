package local

import (
	"testing"

	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

// Unsynced and journaled segments cannot be closed, so the file cache alone does not keep the limit.
func TestMoreLogsThanOpenFiles(t *testing.T) {
	const files, count = 16, 40
	for name, write := range map[string]func(*testing.T, *Log){
		"unsynced":  func(t *testing.T, l *Log) { t.Helper(); add(t, l, 0, 1) },
		"journaled": func(t *testing.T, l *Log) { t.Helper(); commit(t, l, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			m := mem.New()
			n, logs := busyLogs(t, &limitedFS{FS: m, limit: files + 4}, count)
			n.disk.LimitOpenFiles(files)
			for range 3 {
				for _, l := range logs {
					write(t, l)
				}
			}
			for _, l := range logs {
				must(t, l.Roll())
			}
			if left := n.disk.unsyncedLeft.Load(); left != files/2 {
				t.Errorf("%d of %d shares were returned", left, files/2)
			}
			wantAfterPowerLoss(t, m, logs...)
		})
	}
}
