package wal

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// memoryStore is a Store whose appends can fail before or after they take effect.
type memoryStore struct {
	mu                    sync.Mutex
	base                  int64
	checkpoint            []byte
	entries               [][]byte
	failBefore, failAfter atomic.Int64
}

func (s *memoryStore) after(seq int64) [][]byte {
	return s.entries[min(max(seq-s.base, 0), int64(len(s.entries))):]
}

func (s *memoryStore) Append(_ context.Context, seq int64, entry []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch last := s.base + int64(len(s.entries)); {
	case s.failBefore.Add(-1) >= 0:
		return tiers.E(tiers.StorageFailed, "", "", "injected")
	case seq == last+1:
		s.entries = append(s.entries, entry)
	case seq <= s.base || seq > last || !bytes.Equal(s.after(seq - 1)[0], entry):
		return tiers.E(tiers.Conflict, "", "", "")
	}
	if s.failAfter.Add(-1) >= 0 {
		return tiers.E(tiers.TimedOut, "", "", "injected")
	}
	return nil
}

func (s *memoryStore) Read(_ context.Context, seq int64) (checkpoint []byte, entries [][]byte, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if seq < s.base {
		checkpoint = s.checkpoint
	}
	return checkpoint, slices.Clone(s.after(seq)), nil
}

func (s *memoryStore) Checkpoint(_ context.Context, seq int64, checkpoint []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if seq >= s.base {
		s.entries, s.base, s.checkpoint = s.after(seq), seq, checkpoint
	}
	return nil
}

// rig is a bucket, its claim and a control database, under a fake clock.
type rig struct {
	*testing.T
	Options
	bucket *memory.Bucket
	store  *memoryStore
	claim  atomic.Int64

	claimReads atomic.Int64
}

func withRig(t *testing.T, f func(r *rig)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) { f(&rig{T: t, bucket: memory.New(), store: new(memoryStore)}) })
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) wantKind(err error, kind tiers.Kind) {
	r.Helper()
	if tiers.KindOf(err) != kind {
		r.Fatalf("got %v, want %s", err, kind)
	}
}

// open starts a node under the current claim.
func (r *rig) open() (*WAL, error) {
	o := r.Options
	o.Store, o.Generation, o.Log = r.store, r.claim.Load(), hclog.NewNullLogger()
	if o.Bucket == nil {
		o.Bucket = r.bucket
	}
	o.CheckClaim = func(context.Context) error {
		if r.claimReads.Add(1); r.claim.Load() != o.Generation {
			return tiers.E(tiers.StaleFence, "check claim", "", "")
		}
		return nil
	}
	w, err := Open(r.Context(), o)
	if err == nil {
		r.Cleanup(func() { crash(w) })
	}
	return w, err
}

// start takes the claim and starts a node.
func (r *rig) start() *WAL {
	r.Helper()
	r.claim.Add(1)
	w, err := r.open()
	r.must(err)
	return w
}

func crash(w *WAL) {
	w.stop(tiers.E(tiers.Closed, "", "", "crashed"))
	w.tasks.Wait()
}

// loseMachine replaces a node and its control database with empty ones.
func (r *rig) loseMachine(w *WAL) *WAL {
	r.Helper()
	crash(w)
	r.store = new(memoryStore)
	return r.start()
}

// switched is a partition with seal 100 and object-first epoch 3.
func switched(index int32) Partition {
	return Partition{
		ID: tiers.PartitionID{Topic: tiers.TopicID{7}, Index: index}, Gen: 1, Topic: "t", LeaderEpoch: 3,
		Seal: seal.State{Phase: seal.Phase1, Offset: 100, Epoch: 3, Lineage: tiers.Lineage{{}, {Epoch: 2, Start: 80}}},
	}
}

func (r *rig) lead(w *WAL, p Partition) *Log {
	r.Helper()
	l := w.Attach(p)
	r.must(l.Register(r.Context(), nil))
	return l
}

var plain = batch.Builder{ProducerID: -1}

func producer(sequence int32) batch.Builder {
	return batch.Builder{ProducerID: 9, ProducerEpoch: 1, BaseSequence: sequence}
}

// build returns a batch of ten records with the same value.
func build(b batch.Builder, value string) ([]byte, batch.Header) {
	records := make([]batch.Record, 10)
	for i := range records {
		records[i] = batch.Record{Offset: tiers.Offset(i), Timestamp: 1000, Value: []byte(value)}
	}
	data, _ := b.Build(records)
	h, _ := batch.Parse(data)
	return data, h
}

func (r *rig) send(l *Log, b batch.Builder, value string) *Pending {
	r.Helper()
	data, h := build(b, value)
	p, err := l.Append(r.Context(), data, h)
	r.must(err)
	return p
}

func (r *rig) acked(p *Pending, want tiers.Offset) {
	r.Helper()
	if base, _, err := p.Wait(r.Context()); err != nil || base != want {
		r.Fatalf("acknowledged at %d (%v), want %d", base, err, want)
	}
}

func (r *rig) rejected(p *Pending, kind tiers.Kind) {
	r.Helper()
	_, _, err := p.Wait(r.Context())
	r.wantKind(err, kind)
}

// write appends one batch per value, each in its own object.
func (r *rig) write(l *Log, values ...string) {
	r.Helper()
	for _, v := range values {
		end := l.Status().End
		r.acked(r.send(l, plain, v), end)
	}
}

// wantLog compares the visible batches, as "base=value", with want.
func (r *rig) wantLog(l *Log, want ...string) {
	r.Helper()
	var got []string
	for s, from := l.Status(), l.Status().Start; from < s.End; {
		data, err := l.Read(r.Context(), ReadRequest{From: from, End: s.End, MaxBytes: 1 << 20, MinOne: true})
		if r.must(err); len(data) == 0 {
			r.Fatalf("nothing at offset %d", from)
		}
		for b := range batch.Split(data) {
			value := ""
			r.must(batch.NewDecoder(0).Records(b.Bytes, func(rec batch.Record) bool { value = string(rec.Value); return false }))
			if got, from = append(got, fmt.Sprintf("%d=%.8s", b.BaseOffset, value)), b.Next(); b.LeaderEpoch != l.p.Seal.Epoch {
				r.Fatalf("offset %d has epoch %d", b.BaseOffset, b.LeaderEpoch)
			}
		}
	}
	if !slices.Equal(got, want) {
		r.Fatalf("the log has %q, want %q", got, want)
	}
}

func (r *rig) puts(prefix string) []memory.Call { return r.bucket.Calls(memory.OpPut, prefix) }
