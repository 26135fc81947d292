package model

import (
	"context"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/control"
)

var _ control.DocumentStore = (*Store)(nil)

type documentKey struct{ kind, key string }

// Document returns a document, with version 0 if it does not exist.
func (s *Store) Document(ctx context.Context, kind, key string) (d control.Document, err error) {
	err = s.do(ctx, "read document", func() error {
		d = s.document(kind, key).Clone()
		return nil
	})
	return d, err
}

// Documents returns the documents of a kind, sorted by key.
func (s *Store) Documents(ctx context.Context, kind string) (out []control.Document, err error) {
	err = s.do(ctx, "list documents", func() error {
		for _, d := range s.documents {
			if d.Kind == kind {
				out = append(out, d.Clone())
			}
		}
		return nil
	})
	slices.SortFunc(out, func(a, b control.Document) int { return strings.Compare(a.Key, b.Key) })
	return out, err
}

// DocumentVersion returns the counter that every change of a document increments.
func (s *Store) DocumentVersion(ctx context.Context) (version int64, err error) {
	err = s.do(ctx, "read document version", func() error {
		version = s.documentVersion
		return nil
	})
	return version, err
}

// PutDocument stores d if d.Version is the stored version, and returns the new version.
func (s *Store) PutDocument(ctx context.Context, ses control.Session, d control.Document) (version int64, err error) {
	const op = "store document"
	err = s.do(ctx, op, func() error {
		if err := d.Check(op); err != nil {
			return err
		}
		if err := s.nextDocumentVersion(op, ses, d.Kind, d.Key, d.Version); err != nil {
			return err
		}
		version, d.Version = s.documentVersion, s.documentVersion
		s.documents[documentKey{d.Kind, d.Key}] = d.Clone()
		return nil
	})
	return version, err
}

// DeleteDocument deletes a document if version is the stored version.
func (s *Store) DeleteDocument(ctx context.Context, ses control.Session, kind, key string, version int64) error {
	const op = "delete document"
	return s.do(ctx, op, func() error {
		if err := s.nextDocumentVersion(op, ses, kind, key, version); err != nil {
			return err
		}
		delete(s.documents, documentKey{kind, key})
		return nil
	})
}

func (s *Store) document(kind, key string) control.Document {
	d := s.documents[documentKey{kind, key}]
	d.Kind, d.Key = kind, key
	return d
}

func (s *Store) nextDocumentVersion(op string, ses control.Session, kind, key string, expected int64) error {
	if err := s.session(op, ses); err != nil {
		return err
	}
	if err := s.document(kind, key).CheckVersion(op, expected); err != nil {
		return err
	}
	s.documentVersion++
	return nil
}
