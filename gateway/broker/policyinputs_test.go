package broker

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// passRecorder is a catalog that keeps every segment and records the last pass.
type passRecorder struct {
	fakePolicies
	manifest plugins.Manifest
	pass     *plugins.Pass
}

func (r *passRecorder) ManifestOf(context.Context, partition.Policy, bool) (plugins.Manifest, error) {
	return r.manifest, nil
}

func (r *passRecorder) Retain(_ context.Context, _ partition.Policy, p *plugins.Pass) (partition.Answer, error) {
	r.pass = p
	return partition.Answer{}, nil
}

func TestPolicyInputs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, catalog := newRig(t), &passRecorder{}
		r.change = func(o *Options) { o.Policies = catalog }
		n := r.start()
		n.create("orders", 2, "retention.ms", "-1")
		owner := n.owner("orders", 0)
		for _, ts := range []int64{1000, 2000} {
			b, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Timestamp: ts}, {Offset: 1, Timestamp: ts + 1}})
			if err == nil {
				_, err = owner.Append(t.Context(), partition.AppendRequest{Batch: b})
			}
			if err != nil {
				t.Fatal(err)
			}
			n.fill("orders", 0, 1)
		}
		n.fill("orders", 1, 3)
		total := owner.LocalBytes() + n.owner("orders", 1).LocalBytes()
		check := func(want ...int64) *plugins.Storage {
			t.Helper()
			if _, err := owner.AskPolicy(t.Context(), partition.Policy{Module: digest("1")}); err != nil {
				t.Fatal(err)
			}
			if got := catalog.pass.Segments; !slices.EqualFunc(got, want, func(s plugins.Segment, ts int64) bool { return s.FirstTimestamp == ts }) {
				t.Errorf("got %+v, want first timestamps %v", got, want)
			}
			return catalog.pass.Storage
		}
		if s := check(-1, -1, -1); s != nil {
			t.Errorf("abi_minor 0 received %+v", s)
		}
		catalog.manifest.ABIMinor = 1
		if s := check(-1, -1, -1); s.TopicBytes != total {
			t.Errorf("in both tiers: %+v, want %d topic bytes", s, total)
		}

		if err := errors.Join(n.set("local.retention.bytes", "0"), owner.Retain(t.Context())); err != nil || owner.LocalBytes() != 0 {
			t.Fatalf("%d bytes are still local: %v", owner.LocalBytes(), err)
		}
		catalog.manifest.Needs.FirstTimestamp = true
		r.bucket.Add(memory.Fault{Ops: memory.OpGet, Key: "topics/", Sticky: true})
		if _, err := owner.AskPolicy(t.Context(), partition.Policy{Module: digest("1")}); err == nil {
			t.Error("the policy ran without its first timestamps")
		}
		r.bucket.Clear()
		time.Sleep(time.Minute)
		if s := check(1000, 2000, -1); s.TopicBytes != total {
			t.Errorf("after eviction: %+v, want %d topic bytes", s, total)
		}
		if _, err := n.Trim(t.Context(), "orders", 0, Trim{To: new(tiers.Offset(1))}); err != nil {
			t.Fatal(err)
		}
		check(1001, 2000, -1)
	})
}
