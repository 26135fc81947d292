package local

import (
	"bytes"
	"encoding/hex"
	"path"
	"slices"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

func (n *node) editLog(base tiers.Offset, edit func([]byte) []byte) {
	b, err := fsys.ReadFile(n.fs, n.file(base, logSuffix))
	must(n.t, err)
	must(n.t, fsys.WriteFileAtomic(n.fs, n.file(base, logSuffix), edit(b), filePerm))
}

// wantUnreadable checks that the log ends at end, and that exactly lost is reported and unreadable.
func (n *node) wantUnreadable(lost Range, end tiers.Offset) {
	n.t.Helper()
	if n.log.LogEnd() != end || len(n.rec.Damage) != 1 || n.rec.Damage[0].Offsets != lost {
		n.t.Fatalf("log end %d, %+v; want %v reported", n.log.LogEnd(), n.rec, lost)
	}
	for o := range end {
		b, err := n.log.current.Read(o, end, 1, true, nil)
		if want := lost.From <= o && o < lost.To; want != (tiers.KindOf(err) == tiers.CorruptMessage) || !want && (len(b) == 0 || headers(b)[0].BaseOffset > o) {
			n.t.Errorf("read of offset %d: %d bytes, %v", o, len(b), err)
		}
	}
}

func (n *node) loseRecoveryPoint() { must(n.t, n.fs.Remove(path.Join(root, recoveryPointFile))) }

func TestMissingOffsetsAreUnreadable(t *testing.T) {
	for name, tc := range map[string]struct {
		damage func(*node)
		from   tiers.Offset
	}{
		"removed with its indexes": {func(n *node) {
			for _, suffix := range []string{logSuffix, indexSuffix, timeSuffix, snapshotSuffix} {
				must(n.t, n.fs.Remove(n.file(16, suffix)))
			}
		}, 16},
		"removed before an upgrade": {func(n *node) {
			must(n.t, n.fs.Remove(n.file(16, logSuffix)))
			must(n.t, n.fs.Remove(path.Join(n.log.dir, integrityFile)))
		}, 16},
		"emptied":   {func(n *node) { n.editLog(16, func([]byte) []byte { return nil }) }, 16},
		"truncated": {func(n *node) { n.editLog(16, func(b []byte) []byte { return b[:headers(b)[0].Size()] }) }, 18},
	} {
		for how, stop := range map[string]func(*node){"clean": (*node).close, "killed": func(*node) {}, "scanned": (*node).loseRecoveryPoint} {
			t.Run(name+"/"+how, func(t *testing.T) {
				n, _ := threeSegments(t)
				stop(n)
				tc.damage(n)
				for range 2 {
					l := n.crash()
					n.wantUnreadable(Range{tc.from, 32}, 48)
					if o, _, _, err := l.current.FindTime(1_700_000_000_200, 0, 48); err == nil {
						t.Errorf("a lookup by time skipped to offset %d", o)
					}
					n.close()
				}
			})
		}
	}
}

func TestUpgradeKeepsAnAcceptedGap(t *testing.T) {
	n, want := threeSegments(t)
	must(t, n.log.SkipTo(60))
	must(t, n.fs.Remove(path.Join(n.log.dir, integrityFile)))
	for range 2 {
		l := n.crash()
		want = append(want, add(t, l, 1, 2)...)
		if len(n.rec.Damage) > 0 || !bytes.Equal(content(t, l), want) || l.ValidatedFrom() != 60 {
			t.Fatalf("%+v, validated from %d", n.rec, l.ValidatedFrom())
		}
	}
}

func TestCorruptionAboveRecoveryPointKeepsLaterBatches(t *testing.T) {
	for field, at := range map[string]int64{"base offset": 7, "high base offset": 0, "length": 9, "magic": 16, "records": 70, "epoch": 15} {
		for _, offset := range []tiers.Offset{16, 30, 32, 40} {
			t.Run(field, func(t *testing.T) {
				n, all := threeSegments(t)
				n.onlyCopy = 100
				n.loseRecoveryPoint()
				flipByte(t, n.fs, n.file(offset-offset%16, logSuffix), int(int64(offset%16/2)*headers(all)[8].Size()+at))
				if l := n.crash(); field != "epoch" {
					n.wantUnreadable(Range{offset, offset + 2}, 48)
				} else if len(content(t, l)) != len(all) || l.Lineage().String() != "{1:0}" {
					t.Errorf("log end %d, lineage %s", l.LogEnd(), l.Lineage())
				}
			})
		}
	}
}

// A power failure can persist later sectors without earlier ones. That must not need an operator.
func TestPowerFailureIsNotCorruption(t *testing.T) {
	n, synced := threeSegments(t)
	for i := range 60 {
		add(t, n.log, 1, 1+i%7)
	}
	n.onlyCopy = 1000
	disk, all, saved := n.fs.(*mem.FS), content(t, n.log), 0
	for seed := range uint64(200) {
		n.fs = disk.CrashCopy(seed)
		if got := content(t, n.open()); len(n.rec.Damage) > 0 || len(got) < len(synced) || !bytes.HasPrefix(all, got) {
			t.Fatalf("seed %d: %+v", seed, n.rec)
		}
		entries, err := n.fs.ReadDir(n.log.dir)
		must(t, err)
		for _, e := range entries {
			if path.Ext(e.Name()) == straySuffix {
				saved++
			}
		}
	}
	if saved == 0 {
		t.Error("valid batches after an unwritten sector were never saved")
	}
}

func TestBatchInsideATornRecordIsNotRecovered(t *testing.T) {
	n, _ := threeSegments(t)
	n.onlyCopy = 100
	b, err := plain(1).Build([]batch.Record{{Offset: 48, Value: build(t, plain(1), 49, 1)}})
	must(t, err)
	n.editLog(32, func(old []byte) []byte { return slices.Concat(old, b[:len(b)-1]) })
	if l := n.crash(); l.LogEnd() != 48 || len(n.rec.Damage) > 0 {
		t.Errorf("log end %d, %+v", l.LogEnd(), n.rec)
	}
}

func TestStateFileFormat(t *testing.T) {
	b, err := hex.DecodeString("534c53540100000000267b2276616c6964617465645f66726f6d223a372c22736b6970706564223a5b5b322c355d5d7d26061326")
	must(t, err)
	var in integrity
	if err := decodeState(b, &in); err != nil || in.ValidatedFrom != 7 || in.skip(2) != 5 {
		t.Fatalf("%+v, %v", in, err)
	}
	for i := range b {
		if b[i] ^= 1; decodeState(b, &in) == nil {
			t.Errorf("a flipped bit in byte %d was accepted", i)
		}
		b[i] ^= 1
	}
}

func FuzzStateFile(f *testing.F) {
	f.Add([]byte(`{"skipped":[[2,5],[0,2],[5,1]]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, file := range [][]byte{b, frameState(b)} {
			var in integrity
			if decodeState(file, &in) == nil && in.skip(0) < 0 {
				t.Errorf("%+v skips backwards", in)
			}
		}
	})
}
