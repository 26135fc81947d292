package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// perTopic bounds the reads in progress for one topic.
const perTopic = 16

// finding is a segment that has an object in the bucket or a row in the control database.
type finding struct {
	segment  tiers.RemoteSegment
	name     string             // topic name from the metadata object, for topics that the journal lacks
	row      bool               // the segment has a row
	rowState tiers.SegmentState // state of that row
	valid    bool               // both objects exist and are valid
	verified bool               // valid, and read from the bucket rather than regenerated
	hasLog   bool               // the listing has the records object
	logSize  int64              // its size there
	corrupt  bool               // both objects exist, but one is corrupt; with keptEnd, what follows that offset is
	hasTxns  bool               // its producer snapshot has transactional producers
	problem  string             // why the segment is not intact
	lineage  tiers.Lineage      // of the log below its end, from the metadata object
	bare     int64              // size of the records object if the metadata object is missing or corrupt, else 0

	scanned bool         // it has neither metadata nor a finished row, and all of its batches are valid
	keptEnd tiers.Offset // of the last part that was kept, if the segment is damaged and its own end is unknown

	// described is the segment according to a metadata object that has neither usable records nor a finished row.
	described *tiers.RemoteSegment
}

// topicFinds holds the objects found for one topic.
type topicFinds struct {
	id       tiers.TopicID
	segments []*finding
	strays   []remote.Object // keys that belong to no segment
}

// pair holds the two objects of a segment, as listed.
type pair struct {
	log, meta *remote.Object
}

// findTopic lists a topic's objects and reads every segment's metadata object. Rows alone are not
// trusted.
func (r *run) findTopic(ctx context.Context, id tiers.TopicID, rows []*finding) (*topicFinds, error) {
	b, progress := r.bucket, r.opts.Progress
	out := &topicFinds{id: id, segments: rows}
	pairs, err := out.list(ctx, b)
	if err != nil {
		return nil, err
	}
	known := make(map[tiers.SegmentID]bool, len(rows))
	for _, f := range out.segments {
		known[f.segment.ID] = true
	}
	for id, p := range pairs {
		if known[id] {
			continue
		}
		f := r.verified[id]
		if f == nil || f.row {
			f = &finding{segment: p.key().Segment()}
		}
		out.segments = append(out.segments, f)
	}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(perTopic)
	progress.found.Add(int64(len(out.segments)))
	for _, f := range out.segments {
		p := pairs[f.segment.ID]
		f.hasLog = p.log != nil
		if f.hasLog {
			f.logSize = p.log.Size
		}
		f.verified = f.verified && p.log != nil && p.meta != nil
		if f.verified || f.rowState == tiers.DeleteStarted { // the latter is never read again
			progress.checked.Add(1)
			continue
		}
		g.Go(func() error {
			defer progress.checked.Add(1)
			return f.read(gctx, b, p, r.knownFacts)
		})
	}
	return out, g.Wait()
}

func (r *run) knownFacts(key string) *SegmentFacts {
	if r.reader == nil || r.reader.Facts == nil {
		return nil
	}
	return r.reader.Facts(key)
}

// verifiedAmong returns the findings that a later pass need not read again.
func verifiedAmong(finds []*topicFinds) map[tiers.SegmentID]*finding {
	out := map[tiers.SegmentID]*finding{}
	for _, t := range finds {
		for _, f := range t.segments {
			if f.verified {
				out[f.segment.ID] = f
			}
		}
	}
	return out
}

func byBase(a, b *finding) int { return cmp.Compare(a.segment.Base, b.segment.Base) }

// inHistoryOf reports whether f belongs to the current history of one of a topic's partitions.
func (f *finding) inHistoryOf(t *control.Topic) bool {
	i := int(f.segment.Partition.Index)
	return i < len(t.Partitions) && f.segment.Gen == t.Partitions[i].Gen
}

// finishedBeside returns the other finished segments of f's log.
func (t *topicFinds) finishedBeside(f *finding) (others []*finding) {
	for _, o := range t.segments {
		sameLog := o.segment.Partition == f.segment.Partition && o.segment.Gen == f.segment.Gen
		if o != f && sameLog && (o.valid || o.rowState == tiers.CopyFinished) {
			others = append(others, o)
		}
	}
	return others
}

// lastEpoch returns the highest leader epoch in which a segment was uploaded.
func (t *topicFinds) lastEpoch() tiers.LeaderEpoch {
	last := tiers.NoEpoch
	for _, f := range t.segments {
		last = max(last, f.segment.CopierEpoch)
	}
	return last
}

// list pairs up the objects of the topic.
func (t *topicFinds) list(ctx context.Context, b remote.Bucket) (map[tiers.SegmentID]pair, error) {
	pairs := make(map[tiers.SegmentID]pair)
	for o, err := range b.List(ctx, remote.ListOptions{Prefix: remote.TopicPrefix(t.id)}) {
		if err != nil {
			return nil, err
		}
		k, err := remote.ParseKey(o.Key)
		if err != nil || k.Partition.Topic != t.id {
			t.strays = append(t.strays, o)
			continue
		}
		p := pairs[k.ID]
		if k.Meta {
			p.meta = &o
		} else {
			p.log = &o
		}
		pairs[k.ID] = p
	}
	return pairs, nil
}

// key returns the parsed key of either object.
func (p pair) key() remote.SegmentName {
	o := p.log
	if o == nil {
		o = p.meta
	}
	k, _ := remote.ParseKey(o.Key) // already parsed during the listing
	return k
}

// compare checks a row against the objects that were listed or looked up.
func (f *finding) compare(p pair) {
	f.problem, f.valid, f.described, f.lineage = "", false, nil, nil
	switch {
	case p.log == nil && p.meta == nil:
		f.problem = "the segment's records and metadata objects are both missing"
	case p.log == nil:
		f.problem = "the records object is missing"
	case p.meta == nil:
		f.problem = "the metadata object is missing"
	case f.rowState == tiers.CopyFinished && p.log.Size != f.segment.Size:
		f.problem = fmt.Sprintf("the records object has %d bytes instead of %d", p.log.Size, f.segment.Size)
	default:
		f.valid = true
	}
}

// statBoth checks both objects by key. Listings have no checksum, so a flipped bit could hide an
// object or change its size.
func (f *finding) statBoth(ctx context.Context, b remote.Bucket) (p pair, err error) {
	if p.log, err = stat(ctx, b, remote.SegmentKey(f.segment)); err != nil {
		return p, err
	}
	p.meta, err = stat(ctx, b, remote.MetaKey(f.segment))
	return p, err
}

// stat returns nil for an object that does not exist.
func stat(ctx context.Context, b remote.Bucket, key string) (*remote.Object, error) {
	o, err := b.Stat(ctx, key)
	switch {
	case errors.Is(err, remote.ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return &o, nil
}

// read reads the metadata object and checks the records object against it. Corruption is a
// finding, not an error.
func (f *finding) read(ctx context.Context, b remote.Bucket, p pair, known func(key string) *SegmentFacts) error {
	if f.compare(p); !f.valid {
		found, err := f.statBoth(ctx, b)
		if err != nil {
			if found.log != nil { // the error concerns the metadata object
				f.bare = found.log.Size
			}
			return f.unreadable(err, "check segment objects")
		}
		if f.compare(found); !f.valid {
			if found.log != nil && (found.meta == nil || found.log.Size == f.segment.Size) {
				f.bare = found.log.Size
			}
			if found.meta != nil && (found.log == nil || f.rowState == tiers.CopyFinished && f.bare == 0) {
				return f.describe(ctx, b, found.meta.Key)
			}
			return nil
		}
		p = found
	}
	f.valid, f.corrupt = false, true
	var decodeErr, err error
	meta := known(p.meta.Key)
	if meta == nil {
		_, decodeErr, err = remote.ReadSound(ctx, b, p.meta.Key, remote.MaxMetaSize, func(raw []byte) (err error) {
			meta, err = DecodeFacts(raw)
			return err
		})
	}
	if err != nil {
		return err
	}
	if decodeErr != nil {
		f.problem = fmt.Sprintf("the metadata object cannot be decoded: %v", decodeErr)
		f.bare = p.log.Size
		return nil
	}
	obj := *p.log
	if f.rowState != tiers.CopyFinished { // otherwise the uploader has verified it
		if obj, err = b.Stat(ctx, p.log.Key); err != nil {
			return f.unreadable(err, "check records object")
		}
	}
	s := meta.Segment
	switch k := p.key(); {
	case s.ID != k.ID || s.Partition != k.Partition || s.Gen != k.Gen || s.Base != k.Base:
		f.problem = "the metadata object describes a different segment than its key"
	case s.Size != obj.Size:
		f.problem = fmt.Sprintf("the records object has %d bytes, its metadata specifies %d", obj.Size, s.Size)
		f.describeAs(meta)
	case obj.HasCRC && obj.CRC32C != s.CRC32C:
		f.problem = "the checksum of the records object does not match its metadata"
		f.describeAs(meta)
	case f.rowState == tiers.CopyFinished && (s.CRC32C != f.segment.CRC32C || s.End != f.segment.End):
		f.problem = "the metadata object does not match the control database"
	case s.Valid() != nil:
		f.problem = s.Valid().Error()
	default:
		s.State = tiers.CopyFinished
		f.segment, f.valid, f.corrupt, f.lineage, f.name = s, true, false, meta.Lineage, meta.Topic
		f.hasTxns, f.verified = meta.Transactional, true
	}
	return nil
}

// describe reads a metadata object whose records object is missing or truncated. Its lineage still shows
// what the uploader had discarded.
func (f *finding) describe(ctx context.Context, b remote.Bucket, key string) error {
	var meta *SegmentFacts
	_, corrupt, err := remote.ReadSound(ctx, b, key, remote.MaxMetaSize, func(raw []byte) (err error) {
		meta, err = DecodeFacts(raw)
		return err
	})
	if err != nil {
		return f.unreadable(err, "read metadata object")
	}
	if corrupt == nil && remote.MetaKey(meta.Segment) == key {
		f.describeAs(meta)
	}
	return nil
}

// describeAs notes the metadata of unusable records. It is written last, so their offsets were assigned.
func (f *finding) describeAs(meta *SegmentFacts) {
	if meta.Segment.Valid() != nil {
		return
	}
	f.lineage = meta.Lineage
	if f.rowState != tiers.CopyFinished {
		f.described = &meta.Segment
	}
}

// unreadable distinguishes a bad object from an unreachable bucket, which ends the run.
func (f *finding) unreadable(err error, what string) error {
	if errors.Is(err, remote.ErrNotFound) || errors.Is(err, remote.ErrChecksum) || errors.Is(err, remote.ErrRange) {
		f.problem = fmt.Sprintf("%s: %v", what, err)
		return nil
	}
	return err
}
