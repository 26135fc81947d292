package memory_test

import (
	"errors"
	"testing"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func TestKeyIsNotAlsoADirectory(t *testing.T) {
	b := memory.New()
	put := func(key string) error {
		_, err := b.Put(t.Context(), key, remote.BytesBody(nil), remote.PutOptions{})
		return err
	}
	if err := errors.Join(put("a/b/c"), put("a/b/c"), put("a/bc")); err != nil {
		t.Fatal(err)
	}
	b = b.Clone()
	for _, key := range []string{"a", "a/b", "a/b/c/d"} {
		if err := put(key); !errors.Is(err, remote.ErrBadKey) {
			t.Errorf("put %s: %v", key, err)
		}
	}
	if err := errors.Join(b.Delete(t.Context(), "a/b/c", "a/b/none"), put("a/b")); err != nil {
		t.Errorf("after the directory was emptied: %v", err)
	}
}

func TestOnlyStatReportsTheChecksum(t *testing.T) {
	b := memory.New()
	if _, err := b.Put(t.Context(), "k", remote.BytesBody([]byte("x")), remote.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, o, err := b.Get(t.Context(), "k", remote.Range{}); err != nil || o.HasCRC {
		t.Errorf("Get: %+v, %v", o, err)
	}
	for o, err := range b.List(t.Context(), remote.ListOptions{}) {
		if err != nil || o.HasCRC {
			t.Errorf("List: %+v, %v", o, err)
		}
	}
}
