package gateway

// Recover with stores that are damaged, rather than lost or rolled back as a whole.

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/backup"
	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/recovery"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/tiers/wal"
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

func isClassic(t *testing.T, b *memory.Bucket, name remote.SegmentName) bool {
	t.Helper()
	st, _, err := control.ReadOutline(t.Context(), b)
	mustDamage(t, err)
	return slices.ContainsFunc(st.Topics, func(c control.Topic) bool {
		return c.ID == name.Partition.Topic && c.Name == "classic"
	})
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
		}, []string{"a group that is beyond the end of a classic partition moves back"}},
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
	t.Run("lost segments at the end", func(t *testing.T) {
		onFakeClock(t, func(t *testing.T) {
			time.Sleep(historyEnd)
			r := h.strike(t, disaster{beforeBackup, lostStore, latest, false})
			for _, key := range r.bucket.Keys(remote.TopicsPrefix) {
				if name, _ := remote.ParseKey(key); name.Base > 0 && !name.Meta && isClassic(t, r.bucket, name) {
					loseObjects(t, r.bucket, key)
				}
			}
			plan, err := Recover(t.Context(), h.config, r.deps())
			if err != nil || fmt.Sprint(plan.Lost) != "[classic/0, offsets [8,28)]" {
				t.Fatalf("%v\n%s", err, planText(plan))
			}
			b := startNode(t, h.config, Deps{FS: r.disk, Bucket: r.bucket}).Broker()
			_, err = b.Owner("classic", 0)
			wantKind(t, "the partition", err, tiers.StorageFailed, "[8,28)", "--accept-loss")
		})
	})
	t.Run("a corrupt last segment without a row", func(t *testing.T) {
		onFakeClock(t, func(t *testing.T) {
			time.Sleep(historyEnd)
			r := h.strike(t, disaster{beforeBackup, lostStore, atBackup, false})
			for _, key := range r.bucket.Keys(remote.TopicsPrefix) {
				if name, _ := remote.ParseKey(key); name.Base > 0 && isClassic(t, r.bucket, name) {
					content, _ := r.bucket.Bytes(key)
					mustDamage(t, errors.Join(r.bucket.FlipBit(key, 40), r.bucket.FlipBit(key, int64(len(content)-1))))
				}
			}
			// Its first and last batches are corrupt, and the disk has the first.
			plan, err := Recover(t.Context(), h.config, r.deps())
			if err != nil || !strings.Contains(fmt.Sprint(plan.Missing), "of classic/0, from offset 11") {
				t.Errorf("%v\n%s", err, planText(plan))
			}
		})
	})
	t.Run("a bucket and a backup that each lack uploads", func(t *testing.T) {
		r, newest := h.strike(t, disaster{lostStore, lostStore, beforeBackup, true}), h.moments[latest].bucket
		first, _ := remote.ParseKey(r.bucket.Keys(remote.TopicsPrefix)[0])
		for _, key := range newest.Keys(remote.PartitionPrefix(first.Partition)) {
			body, _, err := newest.Get(t.Context(), key, remote.Range{})
			mustDamage(t, err)
			content, _ := io.ReadAll(body)
			_, err = r.bucket.Put(t.Context(), key, remote.BytesBody(content), remote.PutOptions{})
			mustDamage(t, errors.Join(err, body.Close()))
		}
		_, err := Recover(t.Context(), h.config, r.deps())
		wantKind(t, "recover", err, tiers.Conflict, "may each have changes that the other lacks")
	})
	t.Run("a start that cannot compare its stores", func(t *testing.T) {
		onFakeClock(t, func(t *testing.T) {
			time.Sleep(historyEnd)
			r := h.strike(t, disaster{latest, latest, latest, false})
			for _, key := range r.bucket.Keys("cluster/snapshot/") {
				mustDamage(t, r.bucket.FlipBit(key, 40))
			}
			n := startNode(t, h.config, Deps{FS: r.disk, Bucket: r.bucket})
			status, err := adminClient(t, n).Status(t.Context())
			if !strings.Contains(fmt.Sprint(status.Conditions), "deletion-suspended") {
				t.Errorf("%+v, %v", status.Conditions, err)
			}
		})
	})
	t.Run("a promotion in place after a rebuild", func(t *testing.T) {
		onFakeClock(t, func(t *testing.T) {
			time.Sleep(historyEnd)
			r := h.strike(t, disaster{latest, lostStore, latest, true})
			for range 2 {
				_, err := Rebuild(t.Context(), h.config, RebuildDeps{FS: r.disk, Bucket: r.bucket, InPlace: true})
				mustDamage(t, err)
				stopNode(t, startNode(t, h.config, Deps{FS: r.disk, Bucket: r.bucket}))
			}
			_, err := Rebuild(t.Context(), h.config, RebuildDeps{FS: r.disk, Bucket: r.backup, InPlace: true, Promote: true})
			mustDamage(t, err)
			s := &site{t: t, Node: startNode(t, h.config, Deps{FS: r.disk, Bucket: r.backup})}
			if keys := s.records("classic"); !slices.Contains(slices.Collect(maps.Values(keys)), "classic-7-2") {
				t.Errorf("the disk's last record is missing from %v", keys)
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

func TestRecoverKeepsAnOnlyCopyThatDiffersFromTheBucket(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		s := &site{t: t, config: testConfig(t), disk: mem.New(), objects: memory.New()}
		s.config.DataDir = "/data"
		s.start()
		_, err := s.api.CreateTopic(t.Context(), client.NewTopic{
			Name: "t", Configs: map[string]string{"diskless.enable": "true"},
		})
		s.must(err)
		write := func(key string) {
			_, err := s.api.ProduceTo(t.Context(), "t", 0, client.Record{Key: []byte(key)})
			s.must(err)
			time.Sleep(time.Second) // for the consolidation
		}
		upload := func() { s.must(errors.Join(s.api.Roll(t.Context(), "t", 0), s.api.Copy(t.Context(), "t", 0, true))) }
		write("first")
		disk, bucket := killed(s.disk, s.objects)
		upload()
		var r remains
		_, r.bucket = killed(s.disk, s.objects)
		stopNode(t, s.Node)
		s.disk, s.objects = disk, bucket // here the first segment has both records
		s.start()
		write("second")
		upload()
		r.disk, _ = killed(s.disk, s.objects)
		putBack(t, r.disk, mem.New(), controlPlane...)

		_, err = Recover(t.Context(), s.config, r.deps())
		s.must(err)
		s = &site{t: t, Node: startNode(t, s.config, Deps{FS: r.disk, Bucket: r.bucket})}
		await.Success(t, "the upload", func() error {
			o, err := s.Broker().Owner("t", 0)
			if err == nil && !o.Uploaded(0, 2) {
				err = errors.New("it has not finished")
			}
			return err
		})
		if got := fmt.Sprint(s.records("t")); got != "map[0:first 1:second]" {
			t.Error(got)
		}
	})
}

func TestCorruptWALIndexLeadsToRecover(t *testing.T) {
	if _, err := wal.StoredLogs([]byte("corrupt"), nil); NextCommand(err) != "recover" {
		t.Errorf("%s follows %v", NextCommand(err), err)
	}
}
