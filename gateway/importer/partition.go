package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/importbatch"
	"github.com/strandline-io/strandline/gateway/internal/bodyhook"
	"github.com/strandline-io/strandline/gateway/internal/stall"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

const (
	// tailRecords is how many of a partition's newest records are compared with the source. A
	// truncation replaces a suffix of the log, so it shows in them.
	tailRecords = 100
	// maxRestarts limits how often in a row a compacted partition starts again.
	maxRestarts = 3
	// requestTimeout ends a request to a node that takes no more of its body, and does not respond.
	requestTimeout = 5 * time.Minute

	fellBehind = "the copy fell behind by delete.retention.ms and may have missed deletions"
)

// partition is the copy of one partition. One goroutine at a time uses it.
//
// The source removes a tombstone delete.retention.ms after the records that it deletes. A copy that
// has such a record and reads on later than that would keep the key forever. So if the source has
// removed records by then, the partition starts again, unless a recount shows that the source still
// has every copied record.
type partition struct {
	*Import
	topic *topic
	tp    tiers.TopicPartition

	resumed bool  // at is current, and matches the source in leader epoch epoch
	epoch   int32 // of the source
	at      client.ImportPosition
	checked bool // checkCopied has succeeded
	thinned bool // compareTail has warned

	compared   client.ImportPosition // at the last comparison of the newest records
	comparedAt time.Time
	// unseen is how many of the copy's last offsets had no batch in the source. That is inferred from empty
	// fetches, so they are fetched again before later records are copied, and before the topic opens.
	unseen tiers.Offset

	synced   time.Time // no tombstone can be missed until delete.retention.ms after this time
	suspect  bool      // a tombstone may have been missed
	records  int64     // in the copy; -1 if unknown
	restarts int
}

func (p *partition) String() string { return fmt.Sprintf("%s/%d", p.tp.Topic, p.tp.Partition) }

func (p *partition) end() tiers.Offset { return tiers.Offset(p.at.End) }

// catchUp copies the records below the last stable offset of b, which was read at the time asOf.
func (p *partition) catchUp(ctx context.Context, b bounds, asOf time.Time) (err error) {
	defer func() { p.resumed = err == nil }()
	if !p.resumed || p.epoch != b.epoch || p.end() > b.end || p.unseen > 0 && p.end() < b.stable {
		if err := p.resume(ctx, b, time.Now()); err != nil {
			return err
		}
	}
	if p.topic.unchecked && !p.checked {
		if err := p.checkCopied(ctx, b); err != nil {
			return err
		}
	}
	for {
		if err := p.copy(ctx, b); err != nil {
			return err
		}
		if whole, err := p.missedNoTombstone(ctx, b); err != nil {
			return err
		} else if whole {
			break
		}
		if err := p.restart(ctx, fellBehind); err != nil {
			return err
		}
	}
	if p.suspect, p.restarts = false, 0; asOf.After(p.synced) {
		p.synced = asOf
	}
	return nil
}

// resume reads the partition's position on the node, and checks it against the source, unless it was
// checked after the time since which the source is unchanged.
func (p *partition) resume(ctx context.Context, b bounds, unchangedSince time.Time) error {
	first, was := p.at.HistoryGen == 0, p.at
	at, err := p.post(ctx, 0, nil)
	if err != nil {
		return err
	}
	current := at == p.compared && p.comparedAt.After(unchangedSince) && p.epoch == b.epoch && b.epoch >= 0 &&
		at.End == int64(b.end)
	p.at, p.epoch = at, b.epoch
	if at != was {
		p.records = -1
	}
	if current {
		return nil
	}
	if err := p.compareTail(ctx, b, p.end() == b.stable); err != nil {
		return err
	}
	if first && at.End > at.LogStart && p.late() { // an earlier run may have stopped as a suspect
		return p.restart(ctx, fellBehind)
	}
	return nil
}

// checkCopied starts the partition again if 0.3.0 has copied a batch that needs a correction.
func (p *partition) checkCopied(ctx context.Context, b bounds) error {
	decoder, from := batch.NewDecoder(math.MaxInt32), max(tiers.Offset(p.at.LogStart), b.start)
	if p.tp.Partition == 0 && from < p.end() {
		p.o.Warn("%s: reading the copied records again, because an earlier release may have copied them", p.tp.Topic)
	}
	err := p.o.Source.read(ctx, p.tp, b, from, min(p.end(), b.stable), func(b batch.Batch, committed bool) error {
		if committed && correct(decoder, b).Header != b.Header {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		err = p.restart(ctx, "the copy may have batches with wrong timestamps or offsets")
	}
	p.checked = err == nil
	return err
}

func (p *partition) late() bool {
	return p.topic.tombstoneLife >= 0 && time.Since(p.synced) >= p.topic.tombstoneLife
}

func (p *partition) post(ctx context.Context, history int32, batches []byte) (client.ImportPosition, error) {
	ctx, cancel := stall.After(ctx, requestTimeout)
	defer cancel()
	ctx = bodyhook.With(ctx, stall.Reader)
	return p.o.Admin.ImportBatches(ctx, p.topic.target, p.tp.Partition, history, batches)
}

func (p *partition) copy(ctx context.Context, b bounds) error {
	if p.end() < b.start {
		if p.at.End > p.at.LogStart {
			p.o.Warn("%s: the source deleted offsets %d to %d before they were copied; the copy now starts at %d too",
				p, p.end(), b.start-1, b.start)
		}
		skip := newChunker(p.end(), func(c importbatch.Chunk) ([]byte, error) { return nil, p.send(ctx, c) })
		if err := skip.Finish(b.start); err != nil {
			return err
		}
		if err := p.trim(ctx, b.start); err != nil {
			return err
		}
	}
	if p.at.End == p.at.LogStart {
		p.synced, p.suspect, p.records = time.Now(), false, 0
	}
	if p.end() >= b.stable {
		return nil
	}
	// One chunk is sent while the next one is read.
	from, sent, spare := p.end(), make(chan error, 1), []byte(nil)
	sent <- nil
	c := newChunker(from, func(c importbatch.Chunk) ([]byte, error) {
		if err := <-sent; err != nil {
			sent <- err
			return nil, err
		}
		go func() { sent <- p.send(ctx, c) }()
		free := spare
		spare = c.Batches
		return free, nil
	})
	c.Removed = func() { p.suspect = p.suspect || p.late() }
	err := p.o.Source.read(ctx, p.tp, b, from, b.stable, c.Add)
	p.unseen = max(b.stable-c.Seen, 0)
	if err == nil && c.Seen < b.stable && p.live {
		cause := "although it is not known to compact them"
		if b.compacted {
			cause = "probably because of compaction"
		}
		p.o.Warn("warning: %s: the source returns no records at offsets %d to %d, %s; the copy has a gap there",
			p, c.Seen, b.stable-1, cause)
	}
	if err == nil {
		err = c.Finish(b.stable)
	}
	return cmp.Or(<-sent, err)
}

// rejectedOffset finds the batch in the node's description of an invalid one.
var rejectedOffset = regexp.MustCompile(`batch at offset (\d+)`)

func (p *partition) send(ctx context.Context, c importbatch.Chunk) error {
	at, err := p.post(ctx, p.at.HistoryGen, c.Batches)
	if problem, ok := errors.AsType[*client.Problem](err); ok && problem.Kind == tiers.InvalidRecord.String() {
		offset := int64(c.Base)
		if m := rejectedOffset.FindStringSubmatch(problem.Detail); m != nil {
			offset, _ = strconv.ParseInt(m[1], 10, 64) // it matched the pattern
		}
		return permanent("%s: %w", p.o.Source.locate(p.tp, tiers.Offset(offset)), err)
	}
	if err != nil {
		return err
	}
	if p.at = at; p.records >= 0 {
		p.records += c.Records
	}
	p.copiedBytes.Add(int64(len(c.Batches)))
	p.copiedRecords.Add(c.Records)
	p.topic.ends[p.tp.Partition].Store(at.End)
	return nil
}

// trim raises the log start to the source's.
func (p *partition) trim(ctx context.Context, start tiers.Offset) error {
	if int64(start) <= p.at.LogStart {
		return nil
	}
	done, err := p.o.Admin.Trim(ctx, p.tp.Topic, p.tp.Partition,
		client.Trim{To: new(client.Position(start)), Confirm: true, HistoryGen: p.at.HistoryGen})
	if err == nil {
		p.at.LogStart, p.records = done.Offset, -1
	}
	return err
}

func (p *partition) missedNoTombstone(ctx context.Context, b bounds) (bool, error) {
	from := tiers.Offset(p.at.LogStart)
	if !p.suspect || p.records < 0 || from < b.start {
		return !p.suspect, nil
	}
	var records int64
	c := newChunker(from, func(c importbatch.Chunk) ([]byte, error) {
		records += c.Records
		return c.Batches, nil
	})
	if err := p.o.Source.read(ctx, p.tp, b, from, p.end(), c.Add); err != nil {
		return false, err
	}
	return records+c.Records == p.records, nil
}

// restart empties the partition.
func (p *partition) restart(ctx context.Context, reason string) (err error) {
	if p.restarts++; p.restarts > maxRestarts {
		return permanent("%s is compacted faster than it can be copied: raise delete.retention.ms in the source", p)
	}
	p.o.Warn("%s: starting again, because %s", p, reason)
	p.suspect, p.records = true, -1 // until the purge is confirmed
	history := &client.History{Partition: p.tp.Partition, HistoryGen: p.at.HistoryGen}
	if err := p.o.Admin.ChangeImport(ctx, p.tp.Topic,
		client.ImportChange{TopicID: p.topic.target.ID, Restart: history}); err != nil {
		return err
	}
	at, err := p.post(ctx, 0, nil)
	if err == nil {
		p.at = at
	}
	return err
}

// compareTail fails unless the newest records of the copy are those of the source. If it is hasty, it does
// not wait for the last offsets to appear in the source, and leaves them to recheck.
func (p *partition) compareTail(ctx context.Context, b bounds, hasty bool) error {
	const remedy = "the source was truncated or replaced; delete the topic here and import it again"
	p.topic.ends[p.tp.Partition].Store(p.at.End)
	p.comparedAt, p.unseen = time.Time{}, 0
	began := time.Now()
	if p.end() > b.end {
		now, errs, err := p.o.Source.bounds(ctx, []sourceTopic{p.topic.sourceTopic})
		if err := cmp.Or(err, errs[p.tp.Topic]); err != nil {
			return err
		}
		if all := now[p.tp.Topic]; int(p.tp.Partition) >= len(all) || p.end() <= all[p.tp.Partition].end {
			return fmt.Errorf("%s has advanced: %w", p, errOvertaken)
		}
		return permanent("%s ends at offset %d here, but at %d in the source: %s", p, p.end(), b.end, remedy)
	}
	if p.end() <= max(tiers.Offset(p.at.LogStart), b.start) {
		return nil
	}
	seed := maphash.MakeSeed()
	ours, from, err := p.tail(ctx, seed)
	if err != nil {
		return err
	}
	from, to, differs := max(from, b.start), min(p.end(), b.stable), tiers.NoOffset
	b.hasty = hasty
	if !b.compacted { // the source must still have the copy's records
		for offset := range ours {
			b.hastyFrom = max(b.hastyFrom, offset+1)
		}
	}
	decoder, seen := batch.NewDecoder(math.MaxInt32), from
	err = p.o.Source.read(ctx, p.tp, b.sampled(), from, to, func(b batch.Batch, committed bool) error {
		seen = b.Next()
		if !committed {
			for offset := range ours {
				if offset >= b.BaseOffset && offset < b.Next() && b.Transactional() {
					differs = offset
				}
			}
			return nil
		}
		err := decoder.Records(correct(decoder, b).Bytes, func(r batch.Record) bool {
			if sum, ok := ours[r.Offset]; r.Offset >= from && r.Offset < to && (!ok || sum != digest(seed, r)) {
				differs = r.Offset
			}
			delete(ours, r.Offset)
			return true
		})
		if err != nil {
			return permanent("%s, offset %d: %w", p.o.Source.locate(p.tp, b.BaseOffset), b.BaseOffset, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if differs != tiers.NoOffset {
		return permanent("%s differs from the source at offset %d: %s", p, differs, remedy)
	}
	p.compared, p.comparedAt, p.unseen = p.at, began, max(to-seen, 0)
	// A truncation leaves no gaps, so these records were compacted or erased.
	maps.DeleteFunc(ours, func(offset tiers.Offset, _ uint64) bool { return offset < from || offset >= to })
	if len(ours) > 0 && p.topic.configs != nil && !p.topic.everCompacted && !p.thinned {
		p.thinned = true
		p.o.Warn("warning: %s: the copy keeps records that the source has removed, such as offset %d",
			p, slices.Min(slices.Collect(maps.Keys(ours))))
	}
	return nil
}

// tail returns the digests of the copy's newest records, which are all that it has from an offset on.
func (p *partition) tail(
	ctx context.Context, seed maphash.Seed,
) (_ map[tiers.Offset]uint64, from tiers.Offset, _ error) {
	sums := map[tiers.Offset]uint64{}
	for req := (client.Poll{Strategy: "last", Count: tailRecords, Base64: true}); ; {
		page, err := p.o.Admin.Poll(ctx, p.tp.Topic, p.tp.Partition, req)
		if err != nil {
			return nil, 0, err
		}
		if req.Offset == nil {
			from = tiers.Offset(page.From)
		}
		for _, r := range page.Records {
			record := batch.Record{Timestamp: r.Timestamp.UnixMilli(), Key: r.Key, Value: r.Value}
			for _, h := range r.Headers {
				record.Headers = append(record.Headers, batch.RecordHeader(h))
			}
			sums[tiers.Offset(r.Offset)] = digest(seed, record)
		}
		if page.Next >= p.at.End {
			if len(sums) < tailRecords { // the offsets before them are a gap, which must be compared too
				from = tiers.Offset(p.at.LogStart)
			}
			return sums, from, nil
		}
		if req.Offset != nil && page.Next <= *req.Offset {
			return nil, 0, fmt.Errorf("%s: offset %d is not readable yet", p, page.Next)
		}
		req.Strategy, req.Offset = "offset", &page.Next
	}
}

func digest(seed maphash.Seed, r batch.Record) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	field := func(b []byte) {
		maphash.WriteComparable(&h, len(b))
		_, _ = h.Write(b) // it never fails
	}
	maphash.WriteComparable(&h, max(r.Timestamp, -1))
	field(r.Key)
	field(r.Value)
	for _, header := range r.Headers {
		field([]byte(header.Key))
		field(header.Value)
	}
	return h.Sum64()
}
