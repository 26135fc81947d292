package policies

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
	"github.com/strandline-io/strandline/wasm"
)

// resolves sees what a name means; an empty want is an error.
func (r *rig) resolves(t *testing.T, name, want string) {
	t.Helper()
	if got, err := r.Resolve(t.Context(), name); got != want || (err == nil) != (want != "") {
		t.Errorf("%s is %q, %v, want %q", name, got, err, want)
	}
}

// TestAVersionIsOneModule: another module with the same name and version is rejected without a
// trace, unless replace is set. The replaced module stays available by digest.
func TestAVersionIsOneModule(t *testing.T) {
	r := newRig(t)
	one, two := r.push(t, "keep", "1+a"), moodyFor(t, "keep", "1+a", "another")
	before := r.bucket.Keys("")
	_, err := r.Push(t.Context(), two, "", false)
	if tiers.KindOf(err) != tiers.Conflict || !strings.Contains(err.Error(), one.Digest) || !strings.Contains(err.Error(), "--replace") || !slices.Equal(r.bucket.Keys(""), before) {
		t.Errorf("%v; the bucket has %v", err, r.bucket.Keys(""))
	}
	r.push(t, "keep", "1+a")
	r.resolves(t, "keep@1+a", one.Digest)
	other, err := r.Push(t.Context(), two, "", true)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"keep@1+a": other.Digest, "keep": other.Digest, one.Digest: one.Digest} {
		r.resolves(t, name, want)
	}
	all, err := r.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range all {
		if m.Replaced != (m.Digest == one.Digest) {
			t.Errorf("%s %s is replaced: %v", m, m.Digest, m.Replaced)
		}
	}
	if _, err := r.Push(t.Context(), moody(t, "keep", "1+a"), "", false); tiers.KindOf(err) != tiers.Conflict || !strings.Contains(err.Error(), other.Digest) {
		t.Errorf("the first one again: %v", err)
	}
}

// TestTwoNodesPushOneVersion: both nodes see the version as free, and one push is rejected. Both
// then resolve the name to the winner's module.
func TestTwoNodesPushOneVersion(t *testing.T) {
	a, b := newRig(t), newRig(t)
	b.bucket = a.bucket
	hold, reached := make(chan struct{}), make(chan memory.Call)
	a.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: ".wasm", Times: 2, Hold: hold, Reached: reached})
	type outcome struct {
		Module
		err error
	}
	done := make(chan outcome)
	for r, reason := range map[*rig]string{a: "one", b: "two"} {
		go func() {
			m, err := r.Push(t.Context(), moodyFor(t, "keep", "1", reason), "", false)
			done <- outcome{m, err}
		}()
	}
	<-reached
	<-reached
	close(hold)
	won, lost := <-done, <-done
	if won.err != nil {
		won, lost = lost, won
	}
	if won.err != nil || tiers.KindOf(lost.err) != tiers.Conflict || !strings.Contains(lost.err.Error(), won.Digest) {
		t.Fatalf("%v, and %v", won.err, lost.err)
	}
	for _, r := range []*rig{a, b} {
		r.resolves(t, "keep@1", won.Digest)
		r.resolves(t, "keep", won.Digest)
	}
}

// TestVersionsFromBefore: what was pushed when there were no objects of versions has its
// name all the same.
func TestVersionsFromBefore(t *testing.T) {
	r := newRig(t)
	old := moody(t, "keep", "1")
	digest := wasm.DigestOf(old)
	if _, err := r.bucket.Put(t.Context(), keyOf(digest), remote.BytesBody(old), remote.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	r.resolves(t, "keep@1", digest)
	if _, err := r.Push(t.Context(), moodyFor(t, "keep", "1", "another"), "", false); tiers.KindOf(err) != tiers.Conflict {
		t.Errorf("another one: %v", err)
	}
	r.push(t, "keep", "1")
	r.resolves(t, "keep@1", digest)
}

// TestNamesOfTheProgram: built-in policies keep their names unless a push replaces them, and always
// stay available.
func TestNamesOfTheProgram(t *testing.T) {
	r := newRig(t)
	mine := moody(t, "tiered-age", "1.0.0")
	if _, err := r.Push(t.Context(), mine, "", false); tiers.KindOf(err) != tiers.Conflict || !strings.Contains(err.Error(), "builtin:tiered-age") {
		t.Errorf("%v", err)
	}
	r.resolves(t, "tiered-age@1.0.0", "builtin:tiered-age")
	if _, err := r.Push(t.Context(), mine, "", true); err != nil {
		t.Fatal(err)
	}
	r.resolves(t, "tiered-age", wasm.DigestOf(mine))
	r.resolves(t, "builtin:tiered-age", "builtin:tiered-age")
}

// TestCorruptVersions: a name with an unreadable version object is uncertain until a push with
// replace assigns it.
func TestCorruptVersions(t *testing.T) {
	r := newRig(t)
	one := r.push(t, "keep", "1")
	if err := r.bucket.FlipBit(versions+"keep/1", 3); err != nil {
		t.Fatal(err)
	}
	r.resolves(t, "keep@1", one.Digest) // there is no other
	if _, err := r.Push(t.Context(), moody(t, "keep", "1"), "", false); tiers.KindOf(err) != tiers.Conflict || !strings.Contains(err.Error(), "--replace") {
		t.Errorf("%v", err)
	}
	if _, err := r.Push(t.Context(), moody(t, "keep", "1"), "", true); err != nil {
		t.Error(err)
	}
	r.push(t, "keep", "1")
}

// TestDelete: nothing is left of a module, its version can be given again, and what is in
// memory of it counts no more.
func TestDelete(t *testing.T) {
	r := newRig(t)
	stays := r.push(t, "other", "1")
	before := r.bucket.Keys("")
	m := r.push(t, "keep", "1")
	p := partition.Policy{Module: m.Digest, Settings: "{}"}
	if err := r.Try(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	if err := r.Delete(t.Context(), m.Digest); err != nil || !slices.Equal(r.bucket.Keys(""), before) {
		t.Errorf("%v; the bucket has %v, want %v", err, r.bucket.Keys(""), before)
	}
	r.resolves(t, "keep@1", "")
	for what, err := range map[string]error{"has": r.Has(t.Context(), m.Digest), "try": r.Try(t.Context(), p), "delete again": r.Delete(t.Context(), m.Digest)} {
		if plugins.ClassOf(err) != plugins.Missing || tiers.KindOf(err) != tiers.InvalidConfig {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := r.Has(t.Context(), stays.Digest); err != nil {
		t.Error(err)
	}
	if err := r.Delete(t.Context(), "builtin:time-size"); tiers.KindOf(err) != tiers.InvalidRequest {
		t.Errorf("a policy of the program: %v", err)
	}
	if _, err := r.Push(t.Context(), moodyFor(t, "keep", "1", "another"), "", false); err != nil {
		t.Error(err)
	}
}

// TestVersionFormat: version objects of format 1 must stay readable.
func TestVersionFormat(t *testing.T) {
	golden, err := os.ReadFile(filepath.Join("testdata", "version-1"))
	if err != nil {
		t.Fatal(err)
	}
	digest := "sha256:" + strings.Repeat("0123456789abcdef", 4)
	if got, err := decodeVersion(golden); got != digest || err != nil || string(encodeVersion(digest)) != string(golden) {
		t.Errorf("%q, %v", got, err)
	}
	for _, m := range []plugins.Manifest{{Name: "a.b_c", Version: "1.0.0-rc1+build.7"}, {Name: "versions", Version: "x"}} {
		key := versionKey(m)
		if got := versionIn(key); got != m.Name+"@"+m.Version || remote.CheckKey(key) != nil {
			t.Errorf("%s is %q, %v", key, got, remote.CheckKey(key))
		}
	}
}

func FuzzVersion(f *testing.F) {
	for _, seed := range []string{"", "1 sha256:\n", "1 sha256:" + strings.Repeat("0", 64) + "\n", "2 sha256:" + strings.Repeat("0", 64) + "\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		if digest, err := decodeVersion(raw); err == nil && string(encodeVersion(digest)) != string(raw) {
			t.Errorf("%q is %s", raw, digest)
		}
	})
}

func TestSignatureThatCouldNotBeReadIsNotStored(t *testing.T) {
	r := newRig(t)
	_, err := r.Push(t.Context(), moody(t, "keep", "1"), strings.Repeat(" ", maxSignature+1), false)
	if keys := r.bucket.Keys(""); tiers.KindOf(err) != tiers.InvalidRequest || len(keys) > 0 {
		t.Errorf("%v; the bucket has %v", err, keys)
	}
}
