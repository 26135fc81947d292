package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// Sums holds the total sizes of a partition's segments, in bytes.
type Sums struct {
	Local, Remote int64 // each includes Both
	Both          int64
	InWAL         int64 // the part of Local that is in the WAL but not uploaded as segments
	CopyLag       int64 // size of the closed segments that await upload
}

// Total counts each byte once.
func (s Sums) Total() int64 { return s.Local + s.Remote - s.Both }

// Explained describes where a partition's segments are stored, and why.
type Explained struct {
	Marks    tiers.Watermarks
	Segments []partition.SegmentInfo
	Sums     Sums
	Next     []string // descriptions of the next retention actions
}

// Explain describes a partition's segments and the next steps of retention.
func (b *Broker) Explain(ctx context.Context, topic string, index int32) (Explained, error) {
	t, ok := b.Catalog().Topic(topic)
	if !ok {
		return Explained{}, tiers.E(tiers.UnknownTopicOrPartition, "explain segments", topic, "there is no such topic")
	}
	h, err := b.holdings(ctx, topic, index)
	if err != nil {
		return Explained{}, err
	}
	c := b.host.effective(t)
	tp := tiers.TopicPartition{Topic: topic, Partition: index}
	f, err := b.leaders.forecast.Call(ctx, b.LeaderOf(tp), forecastRequest{tp, t.Configs, false})
	if err != nil {
		return Explained{}, err
	}
	return Explained{h.Marks, h.Segments, b.SumOf(t, h.Segments), h.next(f.Forecast, c, b.o.Now())}, nil
}

// SumOf returns the total sizes of the given segments of a partition of t.
func (b *Broker) SumOf(t control.Topic, segments []partition.SegmentInfo) Sums {
	copied := b.settings.Remote(t.Configs)
	var out Sums
	for _, s := range segments {
		out.Local += localBytes(s)
		out.Remote += remoteBytes(s)
		if s.InWAL {
			out.InWAL += s.Bytes
		}
		switch {
		case s.Tier == "both" || s.Covered:
			out.Both += s.Bytes
		case s.Tier == "local" && s.State != "active" && copied:
			out.CopyLag += s.Bytes
		}
	}
	return out
}

// next describes the next steps of retention under c.
func (h holdings) next(e partition.Forecast, c partition.Config, now time.Time) []string {
	var out []string
	total := c.Retention.Total
	switch {
	case c.Retention.Suspended:
		return []string{"nothing expires: deletion is suspended until you run `strandline topic resume-deletion`"}
	case c.Retention.LegalHold:
		return []string{"nothing expires: the topic is on legal hold (strandline.legal.hold)"}
	case c.Retention.Policy != (partition.Policy{}):
		return []string{"the topic's retention policy module decides what expires: see `strandline policy explain`"}
	}
	if c.Keyed && total.Age < 0 && total.Bytes < 0 {
		return []string{"nothing expires: " + topicconfig.CleanupPolicy +
			" does not include delete, or retention.* sets no limit"}
	}
	if g := c.Retention.Groups; g != "" {
		out = append(out, "records do not expire until the groups "+g+" have consumed them")
	}
	if e.NewStart > e.LogStart {
		out = append(out, fmt.Sprintf("the next retention checks will advance the log start offset from %d to %d and delete %s: %d bytes on disk and %d in the bucket",
			e.LogStart, e.NewStart, human.Count(e.Segments, "segment"), e.LocalBytes, e.RemoteBytes))
	} else {
		out = append(out, h.nextByAge(total.Age, now))
	}
	if total.Bytes < 0 {
		return append(out, "by size: retention.bytes sets no limit")
	}
	var size, active int64
	for _, s := range h.Segments {
		if s.Readable() {
			size += s.Bytes
		}
		if s.State == "active" {
			active = s.Bytes
		}
	}
	bySize := fmt.Sprintf("by size: the partition holds %d bytes, and the limit is retention.bytes=%d", size, total.Bytes)
	if active > 0 && size > total.Bytes && total.Bytes > 0 {
		bySize += fmt.Sprintf("; %d bytes are in the active segment, which cannot expire until it is rolled", active)
	}
	return append(out, bySize)
}

// nextByAge describes when the oldest segment expires.
func (h holdings) nextByAge(limit time.Duration, now time.Time) string {
	if limit < 0 {
		return "by age: retention.ms sets no limit"
	}
	for _, s := range h.Segments {
		switch {
		case s.Next <= h.Marks.LogStart, !s.Readable():
			continue
		case s.State == "active":
			return "by age: the oldest records are in the active segment, which must be rolled before they can expire"
		case s.MaxTimestamp < 0:
			return fmt.Sprintf("by age: the oldest segment, [%d,%d), has no timestamps, so its age is measured from its upload time or file modification time", s.Base, s.Next)
		}
		at := time.UnixMilli(s.MaxTimestamp)
		if at.After(now) {
			return fmt.Sprintf("by age: the oldest segment, [%d,%d), cannot expire yet, because it has a timestamp in the future, %s", s.Base, s.Next, stamp(s.MaxTimestamp))
		}
		return fmt.Sprintf("by age: the oldest segment, [%d,%d), expires at %s", s.Base, s.Next, stamp(at.Add(limit).UnixMilli()))
	}
	return "by age: there are no records"
}
