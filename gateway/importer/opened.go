package importer

// A producer that was overlooked can write to the source after the cutover.

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// lateWrites describes the partitions of open topics whose newest record in the source was not imported.
func (im *Import) lateWrites(ctx context.Context, topics []sourceTopic) (notes []string) {
	if len(topics) == 0 {
		return nil
	}
	all, errs, err := im.o.Source.bounds(ctx, topics)
	if err != nil {
		return []string{fmt.Sprintf("the source could not be checked for late writes: %v", err)}
	}
	var mu sync.Mutex // guards notes
	inParallel(topics, lightWorkers, func(t sourceTopic) {
		found, err := []string{}, errs[t.name]
		var here client.TopicDetail
		if err == nil {
			here, err = im.o.Admin.Topic(ctx, t.name)
		}
		for i := 0; i < len(all[t.name]) && err == nil; i++ {
			var late tiers.Offset
			tp := tiers.TopicPartition{Topic: t.name, Partition: int32(i)}
			if late, err = im.lateWrite(ctx, tp, all[t.name][i], here); late != tiers.NoOffset {
				found = append(found, fmt.Sprintf(
					"%s/%d: the source has records that were not imported, up to offset %d", t.name, i, late))
			}
		}
		if err != nil {
			found = append(found, fmt.Sprintf("%s could not be checked for late writes: %v", t.name, err))
		}
		mu.Lock()
		defer mu.Unlock()
		notes = append(notes, found...)
	})
	slices.Sort(notes)
	return notes
}

// lateWrite returns the offset of the source's newest record if the copy ends before it or has another
// record there. Values are not compared, because a policy may replace them.
func (im *Import) lateWrite(
	ctx context.Context, tp tiers.TopicPartition, b bounds, here client.TopicDetail,
) (tiers.Offset, error) {
	newest, decoder := batch.Record{Offset: tiers.NoOffset}, batch.NewDecoder(math.MaxInt32)
	b.hasty = true
	from := max(b.start, b.stable-tailRecords)
	err := im.o.Source.read(ctx, tp, b.sampled(), from, b.stable, func(b batch.Batch, committed bool) error {
		if !committed {
			return nil
		}
		return decoder.Records(correct(decoder, b).Bytes, func(r batch.Record) bool {
			newest = batch.Record{Offset: r.Offset, Timestamp: r.Timestamp, Key: slices.Clone(r.Key)}
			return true
		})
	})
	if err != nil || newest.Offset == tiers.NoOffset {
		return tiers.NoOffset, err
	}
	offset := int64(newest.Offset)
	if int(tp.Partition) >= len(here.Detail) {
		return newest.Offset, nil
	}
	switch p := here.Detail[tp.Partition]; {
	case p.Reason != "":
		return tiers.NoOffset, fmt.Errorf("partition %d is unavailable: %s", tp.Partition, p.Reason)
	case offset >= p.LogEnd:
		return newest.Offset, nil
	case offset < p.LogStart:
		return tiers.NoOffset, nil
	}
	page, err := im.o.Admin.Poll(ctx, tp.Topic, tp.Partition,
		client.Poll{Strategy: "offset", Offset: &offset, Count: 1, Base64: true})
	for _, r := range page.Records {
		if r.Offset == offset &&
			(max(r.Timestamp.UnixMilli(), -1) != max(newest.Timestamp, -1) || !bytes.Equal(r.Key, newest.Key)) {
			return newest.Offset, nil
		}
	}
	return tiers.NoOffset, err
}
