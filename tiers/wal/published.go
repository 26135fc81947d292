package wal

import "context"

// AwaitPublished waits until the bucket has every entry that this node has applied.
func (l *Log) AwaitPublished(ctx context.Context) error {
	l.w.mu.RLock()
	seq := l.w.index.seq
	l.w.mu.RUnlock()
	return l.w.await(ctx, &l.w.published, seq)
}
