package simulation

// A segment can outlive its row. A backup then has an upload that the next start does not know, although nothing was
// restored (N14).

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func (w *world) awaitNoRows(id tiers.PartitionID) {
	w.await("the removal of the rows", func() bool {
		state := checked(w.database.Load().Dump(w.ctx))(w)
		if w.single() {
			state = w.own.read(w.machines[0], true)
		}
		return !slices.ContainsFunc(state.Segments, func(s tiers.RemoteSegment) bool { return s.Partition == id })
	})
}

// uploadWithoutRows stores a later copy of each segment, like a node whose changes a take-over has discarded.
func (w *world) uploadWithoutRows() {
	for _, key := range w.bucket.Keys(remote.TopicsPrefix) {
		if !strings.HasSuffix(key, ".meta") {
			continue
		}
		raw, _ := w.bucket.Bytes(key)
		meta := checked(remote.DecodeMeta(raw))(w)
		records, _ := w.bucket.Bytes(remote.SegmentKey(meta.Segment))
		meta.Segment.ID[0]++
		meta.Segment.CreatedAt = time.Now()
		for key, content := range map[string][]byte{
			remote.SegmentKey(meta.Segment): records, remote.MetaKey(meta.Segment): checked(remote.EncodeMeta(meta))(w),
		} {
			checked(w.bucket.Put(w.ctx, key, remote.BytesBody(content), remote.PutOptions{}))(w)
		}
	}
}

// leftovers returns the ways in which a round gets the newest segment, which then has no row.
func leftovers() map[string]func(*world, *partition) *memory.Bucket {
	laterRound := func(w *world) *memory.Bucket {
		w.sleep(time.Second)
		return w.firstRound(w.machines[0])
	}
	return map[string]func(*world, *partition) *memory.Bucket{
		"deleted": func(w *world, p *partition) *memory.Bucket {
			id := p.id()
			w.must(w.admin().DeleteTopic(w.ctx, p.topic.name))
			w.awaitNoRows(id)
			return laterRound(w)
		},
		"purged": func(w *world, p *partition) *memory.Bucket {
			plan := checked(w.admin().Purge(w.ctx, p.topic.name, admin.Purge{DryRun: true}))(w).Partitions
			purge := admin.Purge{Confirm: true, Partitions: []admin.History{plan[0].History}}
			checked(w.admin().Purge(w.ctx, p.topic.name, purge))(w)
			w.awaitNoRows(p.id())
			return laterRound(w)
		},
		"trimmed": func(w *world, p *partition) *memory.Bucket {
			checked(w.awaitLeader(p).DeleteRecords(w.ctx, 1))(w)
			defer w.awaitNoRows(p.id())
			return w.round()
		},
		"deleted without trash": func(w *world, p *partition) *memory.Bucket {
			id := p.id()
			w.must(w.machines[0].configure(p, settings{"strandline.undo.ms": "0"}))
			w.must(w.admin().DeleteTopic(w.ctx, p.topic.name))
			defer w.awaitNoRows(id)
			return w.round()
		},
		"no longer uploaded": func(w *world, p *partition) *memory.Bucket {
			w.must(w.machines[0].configure(p, settings{
				"remote.storage.enable": "false", "remote.log.delete.on.disable": "true",
			}))
			defer w.awaitNoRows(p.id())
			return w.round()
		},
		"uploaded again later": func(w *world, p *partition) *memory.Bucket {
			m := w.machines[0]
			w.must(m.broker().Snapshot(w.ctx))
			w.must(m.configure(p, settings{"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}))
			w.awaitNoRows(p.id())
			w.must(m.configure(p, settings{"remote.storage.enable": "true", "remote.log.copy.disable": "true"}))
			return laterRound(w)
		},
		"before a restart": func(w *world, _ *partition) *memory.Bucket {
			defer w.crashAndStart(1)
			return laterRound(w)
		},
		"discarded by a take-over": func(w *world, _ *partition) *memory.Bucket {
			w.crashNodes(w.machines...)
			w.sleep(lease)
			w.uploadWithoutRows()
			w.intercept = func(_ *machine, d *gateway.Deps) { d.TakeOver = true }
			w.startNodes(w.machines...)
			w.intercept = nil
			return laterRound(w)
		},
	}
}

func TestLeftoverUploadsAreNoSignOfARestore(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for name, roundOf := range leftovers() {
			t.Run(name, func(t *testing.T) {
				size.play(t, func(w *world) {
					w.start()
					kept := w.createOn("kept", nil, w.machines...)
					configs := settings{"strandline.undo.ms": "86400000", "file.delete.delay.ms": "2000"}
					p := w.createOn("t", configs, w.machines...)
					w.must(w.machines[0].broker().Snapshot(w.ctx))
					w.sleep(time.Second)
					w.produce(p, "newest")
					w.uploadAll(p, 1)
					own := roundOf(w, p)
					w.crashNodes(w.machines...)
					w.sleep(lease)
					w.startNodes(w.machines...)
					w.produce(kept, "last")

					w.must(w.roundTo(own.Clone()))
					w.crashNodes(w.machines...)
					w.bucket = memory.New()
					(&fork{world: w}).recoverAndStart(own)
					w.wantValues(kept, "last")
				})
			})
		}
	})
}

// The round's snapshot has the row of an upload that then fails, and that the next start no longer has.
func TestFailedUploadInARoundShowsNoRestore(t *testing.T) {
	eachSize(t, func(t *testing.T, size *deployment) {
		t.Helper()
		for stored, name := range []string{"no object", "only the records"} {
			t.Run(name, func(t *testing.T) {
				size.play(t, func(w *world) {
					w.start()
					p := w.createOn("classic", nil, w.machines...)
					w.produce(p, "first")
					w.uploadAll(p, 1)
					hold := make(chan struct{})
					held := w.bucket.Add(memory.Fault{
						Ops: memory.OpPut, Key: remote.TopicPrefix(p.id().Topic), Skip: stored, Hold: hold, Sticky: true,
						Err: remote.ErrFull,
					})
					w.produce(p, "second")
					w.must(w.awaitLeader(p).Roll(w.ctx))
					w.await("the upload", func() bool { return held() > 0 })
					own := w.firstRound(w.machines[0])
					close(hold)
					w.sleep(time.Second)
					w.crashNodes(w.machines...)
					w.bucket.Clear()
					w.sleep(lease)
					w.startNodes(w.machines...)
					w.must(w.roundTo(own.Clone()))

					w.loseDatabase(memory.New())
					(&fork{world: w}).recoverAndStart(own)
					w.wantValues(p, "first", "second")
				})
			})
		}
	})
}
