package control

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/strandline-io/strandline/tiers"
)

// Document is a value that the control database stores without interpreting it.
type Document struct {
	Kind    string // namespace of the component that owns the document
	Key     string // unique within Kind; may be empty
	Version int64  // 0 if the document does not exist
	Body    []byte // never empty in a stored document
}

// Size limits of a document, in bytes.
const (
	MaxDocumentName = 1024 // kind or key
	MaxDocumentBody = 16 << 20
)

// DocumentStore is the optional capability of a Store to hold documents. Versions come from one
// counter, so a document that is deleted and recreated does not reuse a version.
//
// Documents are part of [State] and reach the bucket with the next snapshot. Use [DocumentWriter]
// for changes that must survive a rebuild once they are acknowledged.
type DocumentStore interface {
	// Document returns a document. If it does not exist, Version is 0 and Body is nil.
	Document(ctx context.Context, kind, key string) (Document, error)
	// Documents returns the documents of a kind, sorted by key.
	Documents(ctx context.Context, kind string) ([]Document, error)
	// DocumentVersion returns a counter that every put and delete increments. To keep a cache
	// current, poll it and reload when it has changed.
	DocumentVersion(ctx context.Context) (int64, error)
	// PutDocument stores d and returns its new version. It fails with tiers.Conflict unless
	// d.Version is the stored version, which is 0 for a new document.
	PutDocument(ctx context.Context, s Session, d Document) (int64, error)
	// DeleteDocument deletes a document. It fails with tiers.Conflict unless version is the
	// stored version.
	DeleteDocument(ctx context.Context, s Session, kind, key string, version int64) error
}

// DocumentWriter changes documents and makes the changes durable in the bucket.
type DocumentWriter struct {
	Store   DocumentStore
	Session Session
	Publish func(context.Context) error // writes a snapshot; nil without a bucket

	// PublishLater, if set, requests a snapshot in the background. It follows an update whose caller has given up,
	// which may be in effect without being in the bucket.
	PublishLater func()
}

// Update replaces the body of a document with the result of edit. An empty body stands for a
// missing document, both as argument and as result. After a conflict with another writer, Update
// calls edit again. An error of kind RemoteUnavailable means that the change is in the control database
// but may not be in the bucket.
//
// Update publishes even if the body is unchanged, because the call may be the retry of a change
// that this or another node failed to publish.
func (w DocumentWriter) Update(ctx context.Context, kind, key string, edit func(body []byte) ([]byte, error)) error {
	err := w.update(ctx, kind, key, edit)
	if err != nil && ctx.Err() != nil && w.PublishLater != nil {
		w.PublishLater()
	}
	return err
}

func (w DocumentWriter) update(ctx context.Context, kind, key string, edit func(body []byte) ([]byte, error)) error {
	for {
		d, err := w.Store.Document(ctx, kind, key)
		if err != nil {
			return err
		}
		body, err := edit(bytes.Clone(d.Body))
		switch {
		case err != nil:
			return err
		case bytes.Equal(body, d.Body):
		case len(body) == 0:
			err = w.Store.DeleteDocument(ctx, w.Session, kind, key, d.Version)
		default:
			d.Body = body
			_, err = w.Store.PutDocument(ctx, w.Session, d)
		}
		if tiers.KindOf(err) == tiers.Conflict {
			continue
		}
		if err != nil || w.Publish == nil {
			return err
		}
		if err := w.Publish(ctx); err != nil {
			return tiers.E(tiers.RemoteUnavailable, "update "+kind, key, "the change is in effect, but backing it up to the bucket failed, so a rebuild from the bucket would lose it; repeat the request: %w", err)
		}
		return nil
	}
}

// Clone returns a deep copy of d.
func (d Document) Clone() Document {
	d.Body = bytes.Clone(d.Body)
	return d
}

// Check returns an error of kind InvalidRequest if d cannot be stored.
func (d Document) Check(op string) error {
	switch {
	case d.Kind == "":
		return tiers.E(tiers.InvalidRequest, op, "", "a document to be stored in the control database must have a kind, such as acls")
	case max(len(d.Kind), len(d.Key)) > MaxDocumentName:
		return tiers.E(tiers.InvalidRequest, op, "", "the kind and the key of a control database document must each be at most %d bytes", MaxDocumentName)
	case !utf8.ValidString(d.Kind) || !utf8.ValidString(d.Key):
		return tiers.E(tiers.InvalidRequest, op, "", "the kind and the key of a control database document must be valid UTF-8")
	case len(d.Body) == 0 || len(d.Body) > MaxDocumentBody:
		return tiers.E(tiers.InvalidRequest, op, d.Kind+"/"+d.Key, "the metadata document's size is %d bytes; it must be 1 to %d", len(d.Body), MaxDocumentBody)
	}
	return nil
}

// CheckVersion returns an error of kind Conflict unless d has the expected version.
func (d Document) CheckVersion(op string, expected int64) error {
	if d.Version != expected {
		return tiers.E(tiers.Conflict, op, d.Kind+"/"+d.Key, "the metadata document was changed concurrently (its version is %d, expected %d); read it again", d.Version, expected)
	}
	return nil
}

func compareDocuments(a, b Document) int {
	return cmp.Or(strings.Compare(a.Kind, b.Kind), strings.Compare(a.Key, b.Key))
}

func (st State) validDocuments() error {
	if st.DocumentVersion < 0 {
		return fmt.Errorf("the control database's document version counter %d is negative", st.DocumentVersion)
	}
	seen := make(map[[2]string]bool, len(st.Documents))
	for _, d := range st.Documents {
		if err := d.Check("check state"); err != nil {
			return err
		}
		id := [2]string{d.Kind, d.Key}
		if seen[id] {
			return fmt.Errorf("duplicate document %q", id)
		}
		if d.Version < 1 || d.Version > st.DocumentVersion {
			return fmt.Errorf("control database document %q has version %d; it must be between 1 and the latest document version, %d", id, d.Version, st.DocumentVersion)
		}
		seen[id] = true
	}
	return nil
}

// documentDoc is the form of a Document in a snapshot.
type documentDoc struct {
	Kind    string `json:"kind"`
	Key     string `json:"key"`
	Version int64  `json:"version"`
	Body    []byte `json:"body"`
}
