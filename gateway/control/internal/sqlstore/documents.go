package sqlstore

import (
	"bytes"
	"context"

	"github.com/strandline-io/strandline/gateway/control"
)

const (
	documentColumns = "kind, key, version, body"
	keyDocuments    = "document_version" // in the meta table; 0 if missing
)

var _ control.DocumentStore = (*Store)(nil)

// Document returns a document, with version 0 if it does not exist.
func (s *Store) Document(ctx context.Context, kind, key string) (d control.Document, err error) {
	err = s.read(ctx, "read document", func(tx txn) (err error) {
		d, err = readDocument(tx, kind, key)
		return err
	})
	return d, err
}

// Documents returns the documents of a kind, sorted by key.
func (s *Store) Documents(ctx context.Context, kind string) (out []control.Document, err error) {
	err = s.read(ctx, "list documents", func(tx txn) (err error) {
		out, err = readDocuments(tx, "WHERE kind = $1", kind)
		return err
	})
	return out, err
}

// DocumentVersion returns the counter that every change of a document increments.
func (s *Store) DocumentVersion(ctx context.Context) (version int64, err error) {
	err = s.read(ctx, "read document version", func(tx txn) (err error) {
		version, err = metaOrZero(tx, keyDocuments)
		return err
	})
	return version, err
}

// PutDocument stores d if d.Version is the stored version, and returns the new version.
func (s *Store) PutDocument(ctx context.Context, ses control.Session, d control.Document) (int64, error) {
	const op = "store document"
	next := d
	err := s.write(ctx, op, func(tx txn) (err error) {
		if err = d.Check(op); err != nil {
			return err
		}
		if next.Version, err = nextDocumentVersion(tx, op, ses, d); err != nil {
			return err
		}
		return insertDocument(tx, next)
	})
	if err != nil {
		return 0, err
	}
	return next.Version, nil
}

// DeleteDocument deletes a document if version is the stored version.
func (s *Store) DeleteDocument(ctx context.Context, ses control.Session, kind, key string, version int64) error {
	const op = "delete document"
	return s.write(ctx, op, func(tx txn) error {
		if _, err := nextDocumentVersion(tx, op, ses, control.Document{Kind: kind, Key: key, Version: version}); err != nil {
			return err
		}
		return tx.Exec("DELETE FROM documents WHERE kind = $1 AND key = $2", kind, key)
	})
}

// nextDocumentVersion checks the session and d.Version, then increments the version counter.
func nextDocumentVersion(tx txn, op string, ses control.Session, d control.Document) (int64, error) {
	if err := checkSession(tx, op, ses); err != nil {
		return 0, err
	}
	stored, err := readDocument(tx, d.Kind, d.Key)
	if err != nil {
		return 0, err
	}
	if err := stored.CheckVersion(op, d.Version); err != nil {
		return 0, err
	}
	last, err := metaOrZero(tx, keyDocuments)
	if err != nil {
		return 0, err
	}
	return last + 1, raiseMeta(tx, keyDocuments, last+1)
}

func readDocument(tx txn, kind, key string) (control.Document, error) {
	found, err := readDocuments(tx, "WHERE kind = $1 AND key = $2", kind, key)
	if len(found) == 0 {
		return control.Document{Kind: kind, Key: key}, err
	}
	return found[0], err
}

func readDocuments(tx txn, where string, args ...any) (out []control.Document, err error) {
	err = tx.Query("SELECT "+documentColumns+" FROM documents "+where+" ORDER BY kind, key", args, func(row Row) error {
		out = append(out, control.Document{Kind: row.Text(0), Key: row.Text(1), Version: row.Int(2), Body: bytes.Clone(row.Bytes(3))})
		return nil
	})
	return out, err
}

func insertDocument(tx txn, d control.Document) error {
	return tx.Exec(upsert("documents", "kind, key", documentColumns), d.Kind, d.Key, d.Version, d.Body)
}

func dumpDocuments(tx txn, st *control.State) (err error) {
	if st.Documents, err = readDocuments(tx, ""); err != nil {
		return err
	}
	st.DocumentVersion, err = metaOrZero(tx, keyDocuments)
	return err
}

func loadDocuments(tx txn, st control.State) error {
	for _, d := range st.Documents {
		if err := insertDocument(tx, d); err != nil {
			return err
		}
	}
	return raiseMeta(tx, keyDocuments, st.DocumentVersion)
}
