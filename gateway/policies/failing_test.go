package policies

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/wasm"
)

// TestPoliciesOfANewerVersion: a module that another version of the program stored is never run.
func TestPoliciesOfANewerVersion(t *testing.T) {
	r := newRig(t)
	newer := bytes.Replace(moody(t, "moody", "2"), []byte("tlp_abi_1"), []byte("tlp_abi_2"), 1)
	if _, err := r.Push(t.Context(), newer, "", false); tiers.KindOf(err) != tiers.InvalidRequest || plugins.ClassOf(err) != plugins.ABI {
		t.Errorf("pushed: %v", err)
	}
	p := partition.Policy{Module: wasm.DigestOf(newer), Settings: "{}"}
	if _, err := r.bucket.Put(t.Context(), keyOf(p.Module), remote.BytesBody(newer), remote.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := r.Try(t.Context(), p); tiers.KindOf(err) != tiers.InvalidConfig || plugins.ClassOf(err) != plugins.ABI {
		t.Errorf("attached: %v", err)
	}
	if a, err := r.Retain(t.Context(), p, pass()); plugins.ClassOf(err) != plugins.ABI || a.Decisions != nil {
		t.Errorf("invoked: %+v, %v", a, err)
	}
}

// TestOneTrapIsOneFailure: the invocation that traps fails, and later invocations succeed.
func TestOneTrapIsOneFailure(t *testing.T) {
	r := newRig(t)
	p := partition.Policy{Module: r.push(t, "moody", "1").Digest, Settings: `{"do":"t"}`}
	for i := range 1000 {
		input := pass()
		if i != 7 {
			input.Now = 1_700_000_000_000 // when it keeps everything
		}
		if a, err := r.Retain(t.Context(), p, input); (err != nil) != (i == 7) || len(a.Decisions) != len(input.Segments) && i != 7 {
			t.Fatalf("question %d: %+v, %v", i, a, err)
		}
	}
	for result, want := range map[string]float64{"ok": 999, string(plugins.Trap): 1} {
		if got := testutil.ToFloat64(r.metrics.calls.WithLabelValues("moody", result)); got != want {
			t.Errorf("%v questions with %s, want %v", got, result, want)
		}
	}
}

// TestQuarantineIsForTheirOwnFaults: five consecutive failures stop the invocations for that
// partition only. Dry runs and failures outside the policy do not count, a success resets the
// count, and pushing or attaching the module again lifts the quarantine.
func TestQuarantineIsForTheirOwnFaults(t *testing.T) {
	r := newRig(t)
	p := partition.Policy{Module: r.push(t, "moody", "1").Digest, Settings: `{"do":"t"}`}
	invoke := func(want plugins.Class, change func(*plugins.Pass)) {
		t.Helper()
		input := pass()
		change(input)
		if _, err := r.Retain(t.Context(), p, input); plugins.ClassOf(err) != want {
			t.Errorf("%v, want %q", err, want)
		}
	}
	same := func(*plugins.Pass) {}
	fail := func(times int) {
		t.Helper()
		for range times {
			invoke(plugins.Trap, same)
			invoke(plugins.Trap, func(p *plugins.Pass) { p.Flags = plugins.PassDryRun })
		}
	}
	fail(maxFailures - 1)
	invoke("", func(p *plugins.Pass) { p.Now = 1_700_000_000_000 })
	fail(maxFailures - 1)
	busy := plugins.Fail(plugins.Busy, "no turn")
	if err := r.recordResult(invocation{p, tiers.TopicPartition{Topic: "orders"}, plugins.Retention, partition.RoleActive}, pass(), busy); plugins.ClassOf(err) != plugins.Busy {
		t.Error(err)
	}
	invoke(plugins.Quarantine, same)
	invoke(plugins.Quarantine, func(p *plugins.Pass) { p.Now = 1_700_000_000_000 })
	invoke(plugins.Trap, func(p *plugins.Pass) { p.Partition = 1 })
	r.push(t, "moody", "1")
	fail(maxFailures - 1)
	invoke(plugins.Quarantine, same)
	if err := r.Try(t.Context(), p); err != nil {
		t.Error(err)
	}
	invoke(plugins.Trap, same)
}

// TestAutomaticRollback: a policy is rolled back once if more than three of its first invocations fail,
// and only if the previous policy's last invocation succeeded.
func TestAutomaticRollback(t *testing.T) {
	r := newRig(t)
	module := r.push(t, "moody", "1").Digest
	good, bad := partition.Policy{Module: module, Settings: `{"do":"k"}`}, partition.Policy{Module: module, Settings: `{"do":"t"}`}
	reverts := make(chan bool, 10)
	r.RevertBy(func(_ context.Context, _ string, from partition.Policy, worked func(partition.Policy) bool) (partition.Policy, error) {
		if from != bad {
			t.Errorf("from %+v", from)
		}
		reverts <- worked(good)
		return partition.Policy{}, nil
	})
	invoke := func(topic string, p partition.Policy, times int, now int64) {
		t.Helper()
		for i := range times {
			input := pass()
			input.Topic, input.Partition, input.Now = topic, int32(i), now
			if _, err := r.Retain(t.Context(), p, input); plugins.ClassOf(err) == plugins.Quarantine {
				t.Fatal(err)
			}
		}
	}
	const works = 1_700_000_000_000
	for range maxTrialFailures + 1 { // a shadow policy is not rolled back
		input := pass()
		input.Partition = 99
		if _, err := r.Shadow(t.Context(), bad, input); err == nil {
			t.Fatal("the call succeeded")
		}
	}
	invoke("orders", good, 1, 5000)
	invoke("orders", bad, maxTrialFailures, 5000)
	invoke("late", bad, trialRuns, works)
	invoke("late", bad, trialRuns, 5000)
	if len(reverts) > 0 {
		t.Error("too early, or too late")
	}
	invoke("orders", bad, 10, 5000)
	invoke("other", bad, 10, 5000)
	if err := r.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	close(reverts)
	var got []bool
	for worked := range reverts {
		got = append(got, worked)
	}
	if len(got) != 2 || got[0] == got[1] {
		t.Errorf("%v: want one of orders, where the one before worked, and one of other", got)
	}
}

// TestFailedRollbackIsRetried: if the control database rejects the rollback, the next failure retries it,
// even if the policy is quarantined by then.
func TestFailedRollbackIsRetried(t *testing.T) {
	r := newRig(t)
	bad := partition.Policy{Module: r.push(t, "moody", "1").Digest, Settings: `{"do":"t"}`}
	reverts := make(chan struct{}, 10)
	r.RevertBy(func(context.Context, string, partition.Policy, func(partition.Policy) bool) (partition.Policy, error) {
		reverts <- struct{}{}
		return partition.Policy{}, tiers.E(tiers.RemoteUnavailable, "alter configs", "orders", "the bucket does not respond")
	})
	for range 3 {
		for tries := 0; ; tries++ {
			if _, err := r.Retain(t.Context(), bad, pass()); err == nil || tries > 100 {
				t.Fatalf("%d attempts: %v", tries, err)
			}
			select {
			case <-reverts:
			case <-time.After(20 * time.Millisecond):
				continue
			}
			break
		}
	}
}

// compilations counts them by module.
type compilations struct {
	wasm.InProcess
	mu sync.Mutex
	of map[string]int
}

func (c *compilations) Compile(ctx context.Context, dir string, module []byte) error {
	c.mu.Lock()
	c.of[wasm.DigestOf(module)]++
	c.mu.Unlock()
	return c.InProcess.Compile(ctx, dir, module)
}

// TestPoliciesAreReplacedWhileInUse: partitions invoke ten policies while others are pushed and few
// fit in memory. Each is compiled once, every invocation succeeds, and all loaded modules are
// freed.
func TestPoliciesAreReplacedWhileInUse(t *testing.T) {
	r := newRig(t)
	count := &compilations{of: map[string]int{}}
	r.o.Host = func(ctx context.Context) (*wasm.Host, error) {
		return wasm.Open(ctx, wasm.Config{Dir: t.TempDir(), Compiler: count, Log: hclog.NewNullLogger()})
	}
	r.o.Loaded = 1 // nothing stays that is not in use
	const versions, partitions = 10, 20
	var current [versions]atomic.Pointer[string]
	for i := range current {
		digest := r.push(t, fmt.Sprint("policy-", i), "1").Digest
		current[i].Store(&digest)
	}
	var all sync.WaitGroup
	for i := range partitions {
		all.Go(func() {
			for n := range 50 {
				p := partition.Policy{Module: *current[(i+n)%versions].Load(), Settings: `{"do":"k"}`}
				if _, err := r.Retain(t.Context(), p, pass()); err != nil {
					t.Errorf("question %d of partition %d: %v", n, i, err)
				}
			}
		})
	}
	for i := range 3 * versions {
		m, err := r.Push(t.Context(), moody(t, fmt.Sprint("policy-", i%versions), fmt.Sprint(i+2)), "", false)
		if err != nil {
			t.Fatal(err)
		}
		current[i%versions].Store(&m.Digest)
	}
	all.Wait()
	for digest, n := range count.of {
		if n != 1 {
			t.Errorf("%s was compiled %d times", digest, n)
		}
	}
	if r.bytesLoaded() != 0 || len(r.uses) != 0 {
		t.Errorf("%d bytes and %d policies are still loaded", r.bytesLoaded(), len(r.uses))
	}
}
