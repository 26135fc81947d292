package buckettest

import (
	"bytes"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// These checks keep a driver from accepting what an object store rejects, and the reverse.

func wantKind(t *testing.T, what string, err error, want tiers.Kind) {
	t.Helper()
	if err == nil || tiers.KindOf(err) != want {
		t.Fatalf("%s: error is %v, want one of kind %v", what, err, want)
	}
}

func checkConditionalSize(c on) {
	t, b := c.t, c.b
	if !conditional(t, b) {
		return
	}
	putIf := func(body []byte, cond remote.Cond) (remote.Object, error) {
		return b.Put(t.Context(), "k", remote.BytesBody(body), remote.PutOptions{If: cond})
	}
	largest, tooLarge := noise(7, remote.MaxConditional), noise(8, remote.MaxConditional+1)
	_, err := putIf(tooLarge, remote.Cond{Absent: true})
	wantKind(t, "oversized create", err, tiers.MessageTooLarge)
	wantAbsent(t, b, "k")
	o, err := putIf(largest, remote.Cond{Absent: true})
	if err != nil {
		t.Fatal(err)
	}
	_, err = putIf(tooLarge, remote.Cond{ETag: o.ETag})
	wantKind(t, "oversized replacement", err, tiers.MessageTooLarge)
	_, err = putIf([]byte("x"), remote.Cond{Absent: true, ETag: o.ETag})
	wantKind(t, "both conditions", err, tiers.InvalidRequest)
	got, _ := get(t, b, "k", remote.Range{})
	wantBytes(t, "get", got, largest)
}

func checkObjectSize(c on) {
	t, b := c.t, c.b
	for size, want := range map[int64]tiers.Kind{remote.MaxObject + 1: tiers.MessageTooLarge, -1: tiers.InvalidRequest} {
		_, err := b.Put(t.Context(), "k", remote.ReaderAtBody(bytes.NewReader(nil), 0, size), remote.PutOptions{})
		wantKind(t, "put", err, want)
	}
	wantAbsent(t, b, "k")
}

func checkKeyLength(c on) {
	t, b := c.t, c.b
	part := strings.Repeat("x", 199) + "/"
	_, err := b.Put(t.Context(), strings.Repeat(part, 6)[:1025], remote.BytesBody(nil), remote.PutOptions{})
	wantErr(t, "put of a key of 1,025 bytes", err, remote.ErrBadKey)
}

func checkPutResult(c on) {
	if o := put(c.t, c.b, "k", []byte("x")); o.Modified.IsZero() {
		c.t.Fatalf("Put returned no modification time: %+v", o)
	}
}

func checkHugeRange(c on) {
	put(c.t, c.b, "k", []byte("abcdef"))
	got, _ := get(c.t, c.b, "k", remote.Range{Off: 2, Len: math.MaxInt64})
	wantBytes(c.t, "get", got, []byte("cdef"))
}

// streamBody is a body whose reader cannot seek, which the S3 drivers need for checksums and retries.
type streamBody struct{ remote.Body }

func (b streamBody) Open(off, n int64) (io.ReadSeekCloser, error) {
	r, err := b.Body.Open(off, n)
	return stream{r}, err
}

type stream struct{ io.ReadCloser }

func (stream) Seek(int64, int) (int64, error) { return 0, errors.ErrUnsupported }

func checkSeek(c on) {
	_, err := c.b.Put(c.t.Context(), "k", streamBody{remote.BytesBody([]byte("x"))}, remote.PutOptions{})
	wantErr(c.t, "put", err, errors.ErrUnsupported)
	wantAbsent(c.t, c.b, "k")
}

func checkDelimiters(c on) {
	t, b := c.t, c.b
	for _, key := range []string{"d/a/1", "d/a/2", "d/b/1"} {
		put(t, b, key, nil)
	}
	for _, after := range []string{"d/a/", "d/a/1"} {
		got := keys(t, b, remote.ListOptions{Prefix: "d/", Delimiter: "/", StartAfter: after})
		if !slices.Equal(got, []string{"d/b/"}) {
			t.Errorf("the common prefixes after %q are %q, want only d/b/", after, got)
		}
	}
	var err error
	for _, err = range b.List(t.Context(), remote.ListOptions{Delimiter: "-"}) {
		break
	}
	wantErr(t, "list with another delimiter", err, remote.ErrBadKey)
}

func checkDeleteIllegal(c on) {
	t, b := c.t, c.b
	put(t, b, "k", nil)
	wantErr(t, "delete", b.Delete(t.Context(), "k", "a b"), remote.ErrBadKey)
	if _, err := b.Stat(t.Context(), "k"); err != nil {
		t.Fatalf("the rejected Delete has removed the legal key: %v", err)
	}
}
