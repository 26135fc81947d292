package backup

// An object that was corrupt in the source is in the backup as it was. A store that heals the object need not
// change its size or ETag, so no listing shows that, and each round reads it again.

import (
	"context"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/tiers/remote"
)

// recopyCorrupt replaces the corrupt objects for which the source now has a valid copy.
func (t *transfer) recopyCorrupt(ctx context.Context, source remote.Bucket) error {
	invalid := t.have.without(func(e *entry) bool { return !e.invalid() })
	if err := t.recopy(ctx, source, invalid); err != nil {
		return err
	}
	return t.recopy(ctx, source, t.have.corruptRecords()) // second, because it needs the metadata objects
}

// recopy copies objects again. Those that the source cannot provide stay as they are.
func (t *transfer) recopy(ctx context.Context, source remote.Bucket, objects list) error {
	var fresh list
	for _, e := range objects {
		if !e.Spare {
			fresh = append(fresh, &entry{Key: e.Key, Size: e.Size, Version: e.Version})
		}
	}
	if len(fresh) == 0 {
		return nil
	}
	_, _, err := t.copyAll(ctx, source, fresh)
	return err
}

// invalid reports whether an object did not decode when it was copied.
func (e *entry) invalid() bool {
	if e.Facts != nil || !isSegmentMeta(e.Key) {
		return e.Corrupt
	}
	_, foreign := remote.ParseKey(e.Key)
	return foreign == nil
}

func isSegmentMeta(key string) bool {
	return strings.HasPrefix(key, remote.TopicsPrefix) && strings.HasSuffix(key, ".meta")
}

// corruptRecords returns the records objects that do not match their metadata objects, which follow them.
func (l list) corruptRecords() (out list) {
	for i := 1; i < len(l); i++ {
		e, f := l[i-1], l[i].facts()
		if f != nil && (e.CRC != f.Segment.CRC32C || e.Size != f.Segment.Size) && e.Key == remote.SegmentKey(f.Segment) {
			out = append(out, e)
		}
	}
	return out
}

// unreadableMetadata returns the objects of the journal and the commit log that may be why a report is
// incomplete. Only the read-only pass decodes them, and it does not name those of the commit log.
func (l list) unreadableMetadata(r *rebuild.Report) (out list) {
	if len(r.Journal.Damaged) > 0 {
		out = l.under(journalPrefix)
	}
	if r.CommitLogIncomplete {
		out = slices.Concat(out, l.under(commitLogPrefix))
	}
	return out
}
