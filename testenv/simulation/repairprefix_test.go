package simulation

// Repairs of a remote segment that ends with records which an unclean election has discarded.

import (
	"testing"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/importer"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// uploadHalfDiscardedSegment lets b lead with the first of three records, all of which a has uploaded in one segment.
// It returns the keys of that segment's records and metadata.
func (w *world) uploadHalfDiscardedSegment(a, b *machine) (p *partition, keys []string) {
	p = w.createOn("t", settings{"min.insync.replicas": "1"}, a, b)
	w.produce(p, "kept")
	w.crashNodes(b) // a clean stop would end the leader epoch
	w.awaitInSync(p, a)
	w.produce(p, "discarded 1", "discarded 2")
	w.failOver(p, b, a)
	w.must(w.awaitLeader(p).Roll(w.ctx)) // so that b has no reason to upload the first record
	w.produce(p, numbered("new", 3)...)
	w.failOver(p, a, b)
	w.uploadAll(p, 3)
	keys = w.bucket.Keys("topics/")
	w.failOver(p, b, a)
	w.uploadAll(p, 4)
	return p, keys
}

func TestSegmentThatEndsWithDiscardedRecordsIsRepaired(t *testing.T) {
	verify := func(w *world, m *machine) admin.Verified {
		return checked(m.admin().Verify(w.ctx, "t", 0, admin.Verify{}))(w)
	}
	for name, repair := range map[string]func(w *world, a, b *machine) *partition{
		"from the disk": func(w *world, a, b *machine) *partition {
			p, keys := w.uploadHalfDiscardedSegment(a, b)
			w.must(w.bucket.Delete(w.ctx, keys...))
			w.equal(len(verify(w, b).Repairs), 1)
			return p
		},
		"from the truncated object": func(w *world, a, b *machine) *partition {
			p, keys := w.uploadHalfDiscardedSegment(a, b)
			b.evictAll(p)
			w.require(!b.stores("kept"), "the disk still has the record")
			content, _ := w.bucket.Bytes(keys[0])
			checked(w.bucket.Put(w.ctx, keys[0], remote.BytesBody(content[:len(content)-10]), remote.PutOptions{}))(w)
			w.equal(len(verify(w, b).Repairs), 1)
			return p
		},
		"from a backup": func(w *world, a, b *machine) *partition {
			p, keys := w.uploadHalfDiscardedSegment(a, b)
			b.evictAll(p)
			backup := w.firstRound(b)
			w.must(w.bucket.Delete(w.ctx, keys...))
			repair := checked(importer.NewRepair(w.ctx, b.admin(), backup))(w)
			name := tiers.TopicPartition{Topic: "t"}
			restored, failures := repair.Segments(w.ctx, name, verify(w, b).Unreadable, func(string) {})
			w.require(len(restored) > 0 && len(failures) == 0, "restored %v, and failed with %v", restored, failures)
			return p
		},
	} {
		t.Run(name, func(t *testing.T) {
			directedAfter(t, func(w *world) { w.tune = noUploadOnStop }, func(w *world, a, b, _ *machine) {
				p := repair(w, a, b)
				w.equal(verify(w, b).Unreadable, "[]")
				w.startNodes(a)
				w.stopNodes(w.machines...)
				report := w.rebuildEverything(gateway.RebuildDeps{})
				w.require(report.Whole(), "the rebuild found %q", report.Faults())
				w.wantValues(p, append([]string{"kept"}, numbered("new", 3)...)...)
			})
		})
	}
}
