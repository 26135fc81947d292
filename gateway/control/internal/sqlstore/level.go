package sqlstore

import (
	"context"

	"github.com/strandline-io/strandline/gateway/internal/format"
)

const keyLevel = "format_level" // in the meta table; format.Base if missing

// LevelMigrations holds, for each format level, the statements that older releases do not tolerate.
// They run in the transaction that raises the level, and not when the database is opened.
type LevelMigrations map[format.Level][]string

var _ format.Mark = (*Store)(nil)

func readLevel(tx txn) (format.Level, error) {
	level, err := metaOrZero(tx, keyLevel)
	return max(format.Base, format.Level(level)), err
}

// CheckFormatLevel rejects a database whose format level this release does not support.
func CheckFormatLevel(t Tx) error {
	level, err := readLevel(txn{t})
	if err != nil {
		return err
	}
	return level.Supported()
}

// FormatLevel returns the format level of the database.
func (s *Store) FormatLevel(ctx context.Context) (level format.Level, err error) {
	err = s.read(ctx, "read format level", func(tx txn) (err error) {
		level, err = readLevel(tx)
		return err
	})
	return level, err
}

// RaiseFormatLevel migrates the database to a format level, unless it has reached that level.
func (s *Store) RaiseFormatLevel(ctx context.Context, to format.Level) error {
	return s.write(ctx, "raise format level", func(tx txn) error {
		from, err := readLevel(tx)
		if err != nil || from >= to {
			return err
		}
		for level := from + 1; level <= to; level++ {
			for _, statement := range s.o.Levels[level] {
				if err := tx.Exec(statement); err != nil {
					return err
				}
			}
		}
		return raiseMeta(tx, keyLevel, int64(to))
	})
}
