package controltest

import (
	"context"
	"errors"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
)

// RunDocuments runs the suite for an engine whose stores implement control.DocumentStore.
func RunDocuments(t *testing.T, e Engine) {
	t.Helper()
	for name, test := range map[string]func(*bench){
		"CompareAndSet": testDocumentVersions, "Rejections": testDocumentRejections, "DumpLoad": testDocumentDumpLoad,
		"ConcurrentUpdates": testDocumentUpdates, "Publish": testDocumentPublish,
	} {
		t.Run(name, func(t *testing.T) { test(open(t, e)) })
	}
}

func (b *bench) documents() control.DocumentStore { return b.Store.(control.DocumentStore) }

func (b *bench) putDocument(kind, key string, version int64, body string) control.Document {
	b.t.Helper()
	d := control.Document{Kind: kind, Key: key, Version: version, Body: []byte(body)}
	var err error
	d.Version, err = b.documents().PutDocument(b.ctx, b.ses, d)
	b.must(err)
	return d
}

func (b *bench) document(kind, key string) control.Document {
	b.t.Helper()
	d, err := b.documents().Document(b.ctx, kind, key)
	b.must(err)
	return d
}

func testDocumentVersions(b *bench) {
	first := b.putDocument("k", "a", 0, "one")
	second := b.putDocument("k", "a", first.Version, "two")
	b.document("k", "a").Body[0] = 'x' // must not reach the store
	equal(b.t, "document", b.document("k", "a"), second)
	b.must(b.documents().DeleteDocument(b.ctx, b.ses, "k", "a", second.Version))
	equal(b.t, "deleted document", b.document("k", "a"), control.Document{Kind: "k", Key: "a"})
	version, err := b.documents().DocumentVersion(b.ctx)
	b.must(err)
	equal(b.t, "counter", version, int64(3))
	b.putDocument("k", "a", 0, "recreated")
	b.unchanged("a stale version", func() {
		for _, stale := range []int64{0, first.Version, second.Version} {
			_, err := b.documents().PutDocument(b.ctx, b.ses, control.Document{Kind: "k", Key: "a", Version: stale, Body: []byte("x")})
			b.rejected(err, tiers.Conflict)
			b.rejected(b.documents().DeleteDocument(b.ctx, b.ses, "k", "a", stale), tiers.Conflict)
		}
	})
}

func testDocumentRejections(b *bench) {
	d, old := b.putDocument("k", "a", 0, "one"), b.ses
	b.session()
	b.unchanged("a rejected call", func() {
		_, err := b.documents().PutDocument(b.ctx, old, d)
		b.rejected(err, tiers.StaleFence)
		b.rejected(b.documents().DeleteDocument(b.ctx, old, d.Kind, d.Key, d.Version), tiers.StaleFence)
		for _, invalid := range []control.Document{
			{Body: d.Body},
			{Kind: "k"},
			{Kind: "k", Key: "\xff", Body: d.Body},
			{Kind: "k", Key: strings.Repeat("a", control.MaxDocumentName+1), Body: d.Body},
			{Kind: "k", Body: make([]byte, control.MaxDocumentBody+1)},
		} {
			_, err := b.documents().PutDocument(b.ctx, b.ses, invalid)
			b.rejected(err, tiers.InvalidRequest)
		}
	})
}

func testDocumentDumpLoad(b *bench) {
	lower, upper, empty := b.putDocument("k", "a\x00", 0, "\x00\xff"), b.putDocument("k", "B", 0, "2"), b.putDocument("k", "", 0, "3")
	other := b.putDocument("j", "B", 0, "4")
	b.reopen()
	listed, err := b.documents().Documents(b.ctx, "k")
	b.must(err)
	equal(b.t, "list", listed, []control.Document{empty, upper, lower})
	equal(b.t, "same key, other kind", b.document("j", "B"), other)
	st := b.dump()
	equal(b.t, "dump", st.Documents, []control.Document{other, empty, upper, lower})
	rebuilt := open(b.t, b.e)
	b.must(rebuilt.Load(b.ctx, st))
	equal(b.t, "loaded state", rebuilt.dump(), st)
	equal(b.t, "next version", rebuilt.putDocument("k", "new", 0, "5").Version, int64(5))
}

func testDocumentUpdates(b *bench) {
	w := control.DocumentWriter{Store: b.documents(), Session: b.ses}
	var g errgroup.Group
	for range 8 {
		g.Go(func() error {
			return w.Update(b.ctx, "k", "a", func(body []byte) ([]byte, error) { return append(body, 'x'), nil })
		})
	}
	b.must(g.Wait())
	equal(b.t, "body", string(b.document("k", "a").Body), "xxxxxxxx")
	b.must(w.Update(b.ctx, "k", "a", func([]byte) ([]byte, error) { return nil, nil }))
	equal(b.t, "version after deletion", b.document("k", "a").Version, int64(0))
}

func testDocumentPublish(b *bench) {
	set := func([]byte) ([]byte, error) { return []byte("x"), nil }
	w := control.DocumentWriter{Store: b.documents(), Session: b.ses, Publish: func(context.Context) error { return errors.New("bucket unavailable") }}
	b.rejected(w.Update(b.ctx, "k", "a", set), tiers.RemoteUnavailable)
	var published []control.Document
	w.Publish = func(context.Context) error {
		published = b.dump().Documents
		return nil
	}
	b.must(w.Update(b.ctx, "k", "a", set))
	equal(b.t, "published by the retry", published, []control.Document{{Kind: "k", Key: "a", Version: 1, Body: []byte("x")}})
}
