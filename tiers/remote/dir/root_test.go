package dir_test

import (
	"testing"

	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/dir"
)

func TestFirstWriteCreatesTheDirectoriesThatACopyLeftOut(t *testing.T) {
	m := mem.New()
	put := func(b *dir.Bucket) error {
		_, err := b.Put(t.Context(), "k", remote.BytesBody([]byte("x")), remote.PutOptions{})
		return err
	}
	must(t, fsys.MkdirAllSync(m, "/bucket/objects", 0o755))
	for _, write := range []func(*dir.Bucket) error{put, func(b *dir.Bucket) error { return b.Delete(t.Context(), "k") }} {
		must(t, m.RemoveAll("/bucket/locks"))
		b, err := dir.Open(m, "/bucket", dir.Options{Unchanged: true})
		must(t, err)
		must(t, write(b))
	}
}

func TestDedicatedBucketIsNotCreatedInAGitRepository(t *testing.T) {
	m := mem.New()
	must(t, fsys.MkdirAllSync(m, "/git/objects", 0o755))
	must(t, fsys.MkdirAllSync(m, "/git/refs", 0o755))
	if _, err := dir.Open(m, "/git", dir.Options{Dedicated: true}); err == nil {
		t.Fatal("the directory was accepted")
	}
}
