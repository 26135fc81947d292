package model

import (
	"context"

	"github.com/strandline-io/strandline/gateway/internal/format"
)

var _ format.Mark = (*Store)(nil)

// FormatLevel returns the format level of the store.
func (s *Store) FormatLevel(ctx context.Context) (level format.Level, err error) {
	err = s.do(ctx, "read format level", func() error {
		level = max(format.Base, s.level)
		return nil
	})
	return level, err
}

// RaiseFormatLevel records a format level, unless a higher one is recorded.
func (s *Store) RaiseFormatLevel(ctx context.Context, to format.Level) error {
	return s.do(ctx, "raise format level", func() error {
		s.level = max(s.level, to)
		return nil
	})
}
