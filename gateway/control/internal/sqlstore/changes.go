package sqlstore

import (
	"context"
	"errors"

	"github.com/strandline-io/strandline/gateway/control"
)

// nextRev increments the revision and returns it.
func nextRev(tx txn) (control.Rev, error) {
	n, err := tx.number("UPDATE meta SET value = value + 1 WHERE key = $1 RETURNING value", keyRev)
	return control.Rev(n), err
}

// recordTopic appends t to the change log at t.Rev.
func recordTopic(tx txn, t control.Topic, deleted bool) error {
	return recordChange(tx, control.Change{Rev: t.Rev, Topic: t, Deleted: deleted})
}

func recordChange(tx txn, c control.Change) error {
	return tx.Exec("INSERT INTO changes (rev, deleted, topic) VALUES ($1, $2, $3)", int64(c.Rev), flag(c.Deleted), encodeChange(c))
}

// reviseTopic assigns the next revision to a modified topic and appends it to the change log.
func reviseTopic(tx txn, t control.Topic) error {
	var err error
	if t.Rev, err = nextRev(tx); err != nil {
		return err
	}
	return storeRevision(tx, t)
}

// storeRevision stores t.Rev and appends t to the change log.
func storeRevision(tx txn, t control.Topic) error {
	return errors.Join(tx.Exec("UPDATE topics SET rev = $1 WHERE id = $2", int64(t.Rev), t.ID[:]), recordTopic(tx, t, false))
}

// Changes returns the changes after a revision.
func (s *Store) Changes(ctx context.Context, after control.Rev) (out []control.Change, err error) {
	err = s.read(ctx, "read metadata changes", func(tx txn) (err error) {
		floor, err := meta(tx, keyFloor)
		if err != nil {
			return err
		}
		rev, err := meta(tx, keyRev)
		if err != nil {
			return err
		}
		if err := control.CheckAfter(after, control.Rev(floor), control.Rev(rev)); err != nil {
			return err
		}
		return tx.Query("SELECT rev, deleted, topic FROM changes WHERE rev > $1 ORDER BY rev", []any{int64(after)}, func(row Row) error {
			c, err := decodeChange(row.Bytes(2))
			if err != nil {
				return corruptRow("changes", err)
			}
			c.Rev, c.Deleted = control.Rev(row.Int(0)), row.Int(1) != 0
			out = append(out, c)
			return nil
		})
	})
	return out, err
}

// TrimChanges deletes the changes up to and including revision upTo.
func (s *Store) TrimChanges(ctx context.Context, upTo control.Rev) error {
	return s.write(ctx, "trim changes", func(tx txn) (err error) {
		rev, err := meta(tx, keyRev)
		if err != nil {
			return err
		}
		if err := control.CheckTrim(upTo, control.Rev(rev)); err != nil {
			return err
		}
		if err := raiseMeta(tx, keyFloor, int64(upTo)); err != nil {
			return err
		}
		return tx.Exec("DELETE FROM changes WHERE rev <= $1", int64(upTo))
	})
}

// LastRev returns the revision of the last change.
func (s *Store) LastRev(ctx context.Context) (rev control.Rev, err error) {
	err = s.read(ctx, "read last revision", func(tx txn) (err error) {
		rev, err = lastRev(tx)
		return err
	})
	return rev, err
}

func lastRev(tx txn) (control.Rev, error) {
	rev, err := meta(tx, keyRev)
	return control.Rev(rev), err
}
