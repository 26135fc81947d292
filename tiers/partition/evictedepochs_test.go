package partition

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers/fsys"
)

// evictedAndExcluded is a closed log that has evicted [0,7). Its checkpoint then lets epoch 2 begin at offset 3 instead
// of 6, as it would after an unclean election whose uploads are lost. before runs after the eviction.
func evictedAndExcluded(t *testing.T, before func(w *world)) *world {
	t.Helper()
	w := copied(t)
	w.restart(func() {})
	d := w.drive()
	d.must(one("6"))
	d.roll()
	d.runAll()
	d.must(one("7"))
	d.dropLocal(7)
	d.end()
	before(w)
	w.restart(func() {
		w.editClosedLog("leader-epoch-checkpoint", func(b []byte) []byte {
			return bytes.Replace(b, []byte("2 6"), []byte("2 3"), 1)
		})
	})
	return w
}

func (w *world) removeFromLog(name string) {
	w.t.Helper()
	if err := w.fs.Remove(historyDir + name); err != nil {
		w.t.Fatal(err)
	}
}

func dropChecksum(w *world) { w.restart(func() { w.removeFromLog("integrity-checkpoint") }) }

const allEight = "map[0:0 1:1 2:2 3:3 4:4 5:5 6:6 7:7]"

func TestChecksumRepairsTheEpochsOfEvictedRecords(t *testing.T) {
	for name, before := range map[string]func(*world){
		"of the eviction": func(*world) {},
		"of the next start": func(w *world) {
			dropChecksum(w)
			w.close(w.open())
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := evictedAndExcluded(t, before)
			o := w.open()
			defer w.close(o)
			wantValues(t, o, allEight)
		})
	}
}

func TestOperatorDecidesOnUnconfirmedEpochsThatDiscardASegment(t *testing.T) {
	refused := func(t *testing.T) *world {
		t.Helper()
		w := evictedAndExcluded(t, dropChecksum)
		_, err := Open(t.Context(), w.id, w.config, w.deps(NewPool(2)))
		kept, unread := fsys.ReadFile(w.fs, historyDir+"leader-epoch-checkpoint")
		if err == nil || !strings.Contains(err.Error(), "at offset 3") || !bytes.Contains(kept, []byte("2 3")) {
			t.Fatalf("the checkpoint has %q: %v", kept, errors.Join(err, unread))
		}
		return w
	}
	t.Run("the file is corrupt", func(t *testing.T) {
		w := refused(t)
		w.removeFromLog("leader-epoch-checkpoint")
		o := w.open()
		defer w.close(o)
		wantValues(t, o, allEight)
	})
	t.Run("the later segment is lost", func(t *testing.T) {
		w := refused(t)
		w.tweak = func(d *Deps) { d.AcceptLoss = true }
		w.close(w.open())
		w.restart(func() { w.tweak = nil })
		o := w.open()
		defer w.close(o)
		if got, err := o.Read(t.Context(), readAt(3)); err == nil && values(t, got.Records)[3] != "" {
			t.Error("the discarded record is served")
		}
	})
}
