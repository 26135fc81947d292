package wasm

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/plugins/abi"
	"github.com/strandline-io/strandline/tiers"
)

// What an instance gets for input and output, if neither its policy says more nor the first
// question needs it. The batches of a compaction share an instance; a pass is a single
// question, and all that an instance had is cleared after it.
const (
	passArena  = 32 << 10
	batchArena = 2 << 20
)

// maxCalls are answered by an instance: what it forgets to free does not pile up.
const maxCalls = 256

// Run is one task with a policy: a pass over a partition, or the compaction of some
// of its segments. It belongs to one goroutine and has at most one instance, which
// no other task ever gets.
type Run struct {
	policy *Policy
	ctx    context.Context // bounds waiting for room; a call that runs is bounded by its limits
	inst   *instance
	least  int    // room for input and output, however little is needed
	size   uint32 // of that room
	memory int64  // what it took of the host's
	used   Usage
}

// Usage is what a run has used.
type Usage struct {
	Calls      int
	Fuel       int64
	Instances  int
	Pages      uint32  // of memory that an instance had at its end, at most
	Suppressed int     // lines that it wanted to log
	Metrics    []int64 // what it added to the counters of its manifest
}

var (
	_ plugins.Retainer  = (*Run)(nil)
	_ plugins.Compactor = (*Run)(nil)
)

// Begin starts a task. Nothing is made before the first question.
func (p *Policy) Begin(ctx context.Context) (*Run, error) {
	if !p.enter() {
		return nil, tiers.E(tiers.Closed, "run policy", p.String(), "another version has taken over")
	}
	return &Run{policy: p, ctx: ctx, least: passArena, used: Usage{Metrics: make([]int64, len(p.Manifest.Metrics))}}, nil
}

// Manifest is what the policy says of itself.
func (r *Run) Manifest() plugins.Manifest { return r.policy.Manifest }

// Retain implements plugins.Retainer.
func (r *Run) Retain(pass *plugins.Pass) ([]plugins.Decision, error) {
	pass = pass.ForABI(r.policy.Manifest.ABIMinor)
	var ds []plugins.Decision
	q := question{
		kind: plugins.Retention, about: tiers.TopicPartition{Topic: pass.Topic, Partition: pass.Partition}, now: pass.Now, seed: uint64(pass.Now), items: len(pass.Segments),
		in: abi.PassSize(pass), out: abi.DecisionsSize(len(pass.Segments)), limit: r.policy.limits.RetentionTime,
		write: func(dst []byte) error {
			_, err := abi.AppendPass(dst, pass)
			return err
		},
		read: func(out []byte) (err error) {
			var said int
			if ds, said, err = abi.ReadDecisions(out, len(pass.Segments)); err == nil {
				err = r.policy.Manifest.CheckDecisions(pass, ds[:said])
			}
			return err
		},
	}
	if err := r.ask(q); err != nil {
		return nil, err
	}
	return ds, nil
}

// Compact implements plugins.Compactor.
func (r *Run) Compact(b *plugins.Batch) ([]plugins.Verdict, error) {
	var vs []plugins.Verdict
	needs := r.policy.Manifest.Needs
	show := abi.Show{ValuePrefix: needs.ValuePrefix, Headers: needs.Headers}
	explain := b.Flags&plugins.BatchExplain != 0
	q := question{
		kind: plugins.Compaction, about: tiers.TopicPartition{Topic: b.Topic, Partition: b.Partition}, now: b.Now, seed: b.Seed, items: len(b.Records),
		in: abi.BatchSize(b, show), out: abi.VerdictsSize(len(b.Records), explain), limit: r.policy.limits.CompactionTime,
		write: func(dst []byte) error {
			_, err := abi.AppendBatch(dst, b, show)
			return err
		},
		read: func(out []byte) (err error) {
			if vs, err = abi.ReadVerdicts(out, len(b.Records), explain); err == nil {
				err = r.policy.Manifest.CheckVerdicts(b, vs)
			}
			return err
		},
	}
	if err := r.ask(q); err != nil {
		return nil, err
	}
	return vs, nil
}

// Put asks with facts as they are, in the form of package abi, and returns the answer
// likewise. Room is how long it may be. It is for tools that look at how a module reads:
// nothing here sees that the facts are sound, or what the answer says. Fuel is plenty:
// that of an item for each byte of room.
func (r *Run) Put(kind plugins.Kind, facts []byte, room int) (answer []byte, err error) {
	const nowAt = 32 // in both kinds; a Go runtime does not begin at time 0
	at := int64(1)
	if len(facts) >= nowAt+8 {
		at = max(at, int64(binary.LittleEndian.Uint64(facts[nowAt:])))
	}
	err = r.ask(question{
		kind: kind, about: tiers.TopicPartition{Topic: "facts"}, now: at, seed: uint64(at), items: room, in: len(facts), out: room, limit: r.policy.limits.RetentionTime,
		write: func(dst []byte) error {
			copy(dst[:len(facts)], facts)
			return nil
		},
		read: func(out []byte) error {
			answer = bytes.Clone(out)
			return nil
		},
	})
	return answer, err
}

// question is one call of a module.
type question struct {
	kind    plugins.Kind
	about   tiers.TopicPartition
	now     int64
	seed    uint64
	items   int
	in, out int // bytes
	limit   time.Duration
	write   func(dst []byte) error
	read    func(out []byte) error
}

// ask puts a question. After a failure the instance is gone, and the next question
// gets a new one.
func (r *Run) ask(q question) error {
	if err := r.try(q); err != nil {
		return tiers.E(tiers.Other, "run policy", r.policy.String()+" for "+q.about.String(), "%w", errors.Join(err, r.drop()))
	}
	return nil
}

func (r *Run) try(q question) error {
	p := r.policy
	if !p.Manifest.Decides(q.kind) {
		return plugins.Fail(plugins.ABI, "its manifest does not say that it is for %s", q.kind)
	}
	// Memory first: who has a turn never waits for anybody.
	if err := r.room(q); err != nil {
		return err
	}
	if err := p.host.running.Acquire(r.ctx, 1); err != nil {
		return plugins.Fail(plugins.Busy, "other policies were running all the time: %w", err)
	}
	defer p.host.running.Release(1)
	return r.put(q)
}

func (r *Run) put(q question) error {
	p := r.policy
	if r.inst == nil {
		if err := r.start(q); err != nil {
			return err
		}
	}
	i := r.inst
	i.session.now = q.now
	facts, answer, ok := i.input(q.in, q.out)
	if !ok {
		return plugins.Fail(plugins.Init, "there is no room for %d bytes of facts", q.in)
	}
	if err := q.write(facts); err != nil {
		return fmt.Errorf("these facts cannot be given to a policy: %w", err)
	}
	fuel := p.limits.FuelFor(q.items)
	err := i.call(i.decides(q.kind), q.in, answer, fuel, q.limit)
	r.used.Calls++
	r.used.Fuel += fuel - max(0, i.session.left)
	if err != nil {
		return err
	}
	return q.read(answer)
}

// room sees that there is an instance with room for the question, or memory for
// one.
func (r *Run) room(q question) error {
	p := r.policy
	need := q.in + 15 + q.out
	if r.inst != nil && (r.inst.calls >= maxCalls || need > int(r.size)) {
		if err := r.drop(); err != nil {
			return err
		}
	}
	if r.memory > 0 {
		return nil
	}
	least := r.least
	if q.kind == plugins.Compaction {
		least = batchArena
	}
	size := max(least, int(p.Manifest.Needs.ArenaBytes), (need+7)&^7, len(p.config))
	bytes := int64(p.limits.MemoryPages) * plugins.PageSize
	if int64(size) >= bytes {
		return plugins.Fail(plugins.Init, "%d bytes of facts and answer do not fit into its memory of %d: give it more pages", need, bytes)
	}
	if err := p.host.memory.Acquire(r.ctx, bytes); err != nil {
		return plugins.Fail(plugins.Busy, "other policies had all the memory: %w", err)
	}
	r.size, r.memory = uint32(size), bytes
	return nil
}

func (r *Run) start(q question) (err error) {
	p := r.policy
	log := p.host.conf.Log.Named("policy."+p.Manifest.Name).With("policy", p.String(), "partition", q.about.String())
	r.inst, err = p.start(r.ctx, newSession(q.now, q.seed, len(p.Manifest.Metrics), lines{log: log}), r.size)
	r.used.Instances++
	return err
}

// drop ends the instance, if there is one, and gives its memory back.
func (r *Run) drop() error {
	defer r.policy.host.memory.Release(r.memory)
	i := r.inst
	r.inst, r.memory = nil, 0
	if i == nil {
		return nil
	}
	r.used.Suppressed += i.session.lines.suppressed
	if i.module != nil {
		r.used.Pages = max(r.used.Pages, i.module.Memory().Size()/plugins.PageSize)
	}
	for m, n := range i.session.metrics {
		r.used.Metrics[m] += n
	}
	return i.close()
}

// Close ends the task and says what it has used. The run cannot be used any more.
func (r *Run) Close() Usage {
	if err := r.drop(); err != nil {
		r.policy.host.conf.Log.Error("end an instance", "policy", r.policy.String(), "error", err)
	}
	r.policy.mu.Lock()
	defer r.policy.mu.Unlock()
	r.policy.leave()
	return r.used
}
