package gateway

// Recover with stores that are damaged, rather than lost or rolled back as a whole.

import (
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func mustDamage(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func loseObjects(t *testing.T, b *memory.Bucket, prefix string) {
	t.Helper()
	mustDamage(t, b.Delete(t.Context(), b.Keys(prefix)...))
}

// loseFirstSegments deletes the records of each partition's first segment.
func loseFirstSegments(t *testing.T, b *memory.Bucket) {
	t.Helper()
	for _, key := range b.Keys(remote.TopicsPrefix) {
		if name, err := remote.ParseKey(key); err == nil && name.Base == 0 && !name.Meta {
			loseObjects(t, b, key)
		}
	}
}

func corruptDatabase(t *testing.T, disk *mem.FS) {
	t.Helper()
	putBack(t, disk, mem.New(), controlPlane...)
	mustDamage(t, fsys.WriteFileAtomic(disk, "/data/"+ControlFile, []byte(strings.Repeat("x", 8192)), 0o600))
}

func TestRecoverNamesDamage(t *testing.T) {
	h := writeHistory(t)
	for name, c := range map[string]struct {
		disaster
		change func(*testing.T, remains)
		words  []string
	}{
		"an outdated database": {disaster{latest, atBackup, beforeBackup, false}, nil, []string{
			"keep the database's", "may be lost: the topics, settings, legal holds", "may be lost: the topic of the dir",
		}},
		"lost WAL objects": {disaster{lostStore, latest, latest, false}, func(t *testing.T, r remains) {
			t.Helper()
			loseObjects(t, r.bucket, remote.WALPrefix+"data/")
		}, []string{"it lacks objects of the write-ahead log", "\nlost: native/0"}},
		"a corrupt snapshot": {disaster{latest, latest, latest, false}, func(t *testing.T, r remains) {
			t.Helper()
			for _, key := range r.bucket.Keys("cluster/snapshot/") {
				mustDamage(t, r.bucket.FlipBit(key, 40))
			}
		}, []string{"may be lost: any changes that the database lacks"}},
		"a damaged backup": {disaster{lostStore, lostStore, lostStore, true}, func(t *testing.T, r remains) {
			t.Helper()
			loseFirstSegments(t, r.backup)
		}, []string{"of the backup, such as", "original bucket are not stopped", "parts of committed transactions"}},
		"a corrupt database": {disaster{lostStore, latest, latest, false}, func(t *testing.T, r remains) {
			t.Helper()
			corruptDatabase(t, r.disk)
		}, []string{"group offsets are not lowered"}},
	} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T) {
				time.Sleep(historyEnd)
				r := h.strike(t, c.disaster)
				if c.change != nil {
					c.change(t, r)
				}
				plan, err := Recover(t.Context(), h.config, r.deps())
				for _, words := range c.words {
					if text := planText(plan); err != nil || !strings.Contains(text, words) {
						t.Fatalf("want %q: %v\n%s", words, err, text)
					}
				}
			})
		})
	}
	t.Run("a loss after the consent", func(t *testing.T) {
		onFakeClock(t, func(t *testing.T) {
			time.Sleep(historyEnd)
			r := h.strike(t, disaster{lostStore, lostStore, latest, false})
			deps := r.deps()
			var shown RecoveryPlan
			deps.Confirm = func(p *RecoveryPlan) error {
				shown = *p
				loseFirstSegments(t, r.bucket)
				return nil
			}
			plan, err := Recover(t.Context(), h.config, deps)
			mustDamage(t, err)
			var added strings.Builder
			plan.WriteAdditions(&added, shown)
			if !shown.Whole() || plan.Whole() || !strings.Contains(added.String(), "lost: classic/0, offsets [0,") {
				t.Errorf("%s\nafter\n%s", &added, planText(&shown))
			}
		})
	})
	t.Run("an unreadable log", func(t *testing.T) {
		for _, fault := range []fsys.Fault{{Kinds: fsys.OpReadDir, Name: "-0"}, {Kinds: fsys.OpRead, Name: ".log"}} {
			r := h.strike(t, disaster{latest, latest, latest, false})
			disk, deps := fsys.NewFaulty(r.disk), r.deps()
			fault.Sticky, fault.Err = true, fs.ErrPermission
			disk.Add(fault)
			deps.FS = disk
			_, err := Recover(t.Context(), h.config, deps)
			wantKind(t, "recover", err, tiers.StorageFailed, "not known to be lost")
		}
	})
	t.Run("a literal path", func(t *testing.T) {
		config, deps := h.config, h.strike(t, disaster{latest, latest, lostStore, false}).deps()
		config.Bucket = "dir:/mnt/my bucket"
		_, err := Recover(t.Context(), config, deps)
		wantKind(t, "recover", err, tiers.Conflict, config.Bucket)
	})
	t.Run("refusals to start that it does not end", func(t *testing.T) {
		r, config := h.strike(t, disaster{latest, latest, latest, true}), h.config
		_, marked := tryStart(t, config, Deps{FS: r.disk, Bucket: r.backup})
		corruptDatabase(t, r.disk)
		config.Bucket = ""
		_, withoutBucket := tryStart(t, config, Deps{FS: r.disk})
		for _, err := range []error{marked, withoutBucket} {
			if err == nil || !strings.Contains(err.Error(), "strandline recover") || NextCommand(err) != "doctor" {
				t.Errorf("%s follows %v", NextCommand(err), err)
			}
		}
	})
}

func TestRecoverKeepsABucketThatHasLostItsSnapshots(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		s := &site{t: t, config: testConfig(t), disk: mem.New(), objects: memory.New()}
		s.config.DataDir = "/data"
		s.start()
		h := &history{backup: memory.New(), written: map[string]map[tiers.Offset]string{}}
		for _, topic := range []string{"classic", "compacted"} {
			_, err := s.api.CreateTopic(t.Context(), client.NewTopic{Name: topic})
			s.must(err)
			h.written[topic] = map[tiers.Offset]string{}
		}
		h.write(s, 0, 0)
		h.upload(s)
		copier := backup.NewCopier(s.objects, h.backup, backup.Options{})
		_, err := copier.Round(t.Context())
		copier.Close()
		s.must(err)
		h.write(s, 0, 1)
		h.upload(s)

		r := remains{backup: h.backup}
		r.disk, r.bucket = killed(s.disk, s.objects)
		loseObjects(t, r.bucket, "cluster/snapshot/")
		plan, err := Recover(t.Context(), s.config, r.deps())
		if err != nil || plan.Action != recovery.Start || plan.Bucket == r.deps().Backup || !plan.Whole() {
			t.Fatalf("%v\n%s", err, planText(plan))
		}
		startNode(t, s.config, Deps{FS: r.disk, Bucket: r.bucket})
	})
}
