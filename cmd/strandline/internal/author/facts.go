package author

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
)

// now is the time of a case that does not set one: 2027-01-15T08:00:00Z.
const now = 1_800_000_000_000

func (c *Case) now() int64 { return cmp.Or(int64(c.Now), now) }

// before returns the timestamp that has age s at the given time.
func (s span) before(at int64) int64 {
	if s.none {
		return -1
	}
	return at - s.Milliseconds()
}

// pass returns the policy input for the segments of a case.
func (c *Case) pass() *plugins.Pass {
	start := tiers.Offset(c.Partition.LogStart)
	p := &plugins.Pass{
		Partition: c.Partition.Index, LeaderEpoch: tiers.LeaderEpoch(c.Partition.LeaderEpoch), LogStart: start, HighWatermark: start, RemoteEnd: start,
		Topic: cmp.Or(c.Partition.Topic, "orders"), Now: c.now(), RetentionMs: or(c.Partition.RetentionMs, -1), RetentionBytes: or(c.Partition.RetentionBytes, -1),
		Protected: tiers.Offset(or(c.Partition.Protected, int64(plugins.Unprotected))),
	}
	if c.Partition.DiskPressure {
		p.Flags |= plugins.PassPressure
	}
	if c.Partition.Compacted {
		p.Flags |= plugins.PassCompacted
	}
	for _, s := range c.Segments {
		for range max(s.Times, 1) {
			add(p, s)
		}
	}
	p.Storage = &plugins.Storage{TopicBytes: int64(or(c.Partition.TopicBytes, bytesize(p.TotalBytes))), FreeDiskBytes: int64(or(c.Partition.FreeDiskBytes, -1))}
	p.LastStable, p.LocalLogStart = p.HighWatermark, p.HighWatermark
	if i := slices.IndexFunc(p.Segments, func(s plugins.Segment) bool { return s.Has(plugins.OnDisk) }); i >= 0 {
		p.LocalLogStart = p.Segments[i].Base
	}
	return p
}

// passFor returns the pass without the inputs that a node would not give to this policy.
func (c *Case) passFor(m plugins.Manifest) (*plugins.Pass, error) {
	if m.ABIMinor < 1 && (c.Partition.TopicBytes != nil || c.Partition.FreeDiskBytes != nil) {
		return nil, errors.New(`topic_bytes and free_disk_bytes require "abi_minor": 1 in policy.json`)
	}
	p := c.pass().ForABI(m.ABIMinor)
	if m.Needs.FirstTimestamp {
		return p, nil
	}
	if slices.ContainsFunc(c.Segments, func(s Segment) bool { return s.FirstAge != nil || s.FirstTimestamp != 0 }) {
		return nil, errors.New(`first_age and first_timestamp require "needs": {"first_timestamp": true} in policy.json`)
	}
	if m.ABIMinor >= 1 { // cases of older projects may rely on the default
		for i := range p.Segments {
			p.Segments[i].FirstTimestamp = -1
		}
	}
	return p, nil
}

// add appends a segment and moves the log end.
func add(p *plugins.Pass, s Segment) {
	flags, _ := s.flags() // checked by valid
	newest := cmp.Or(int64(s.Timestamp), s.Age.before(p.Now))
	first := cmp.Or(int64(s.FirstTimestamp), newest)
	if s.FirstAge != nil {
		first = s.FirstAge.before(p.Now)
	}
	out := plugins.Segment{
		Base: p.HighWatermark, End: p.HighWatermark + tiers.Offset(cmp.Or(s.Records, 1000)), Size: int64(cmp.Or(s.Size, 1<<20)),
		MaxTimestamp: newest, FirstTimestamp: first, FirstEpoch: p.LeaderEpoch, LastEpoch: p.LeaderEpoch, Flags: flags, Records: uint32(cmp.Or(s.Records, 1000)),
	}
	if !out.Has(plugins.OnDisk) {
		out.Tier = plugins.Remote
	} else {
		p.LocalBytes += out.Size
	}
	if out.Has(plugins.InBucket) && p.RemoteEnd == out.Base {
		p.RemoteEnd = out.End
	}
	p.TotalBytes += out.Size
	p.HighWatermark = out.End
	p.Segments = append(p.Segments, out)
}

// batch returns the policy input for the records of a case. As on a node, a later record with the
// same key supersedes an earlier one.
func (c *Case) batch() *plugins.Batch {
	start := tiers.Offset(c.Partition.LogStart)
	b := &plugins.Batch{
		Partition: c.Partition.Index, LogStart: start, BaseOffset: start,
		Topic: cmp.Or(c.Partition.Topic, "orders"), Now: c.now(), Flags: plugins.BatchExplain | plugins.BatchLast,
		TombstoneHorizon: c.now() - or(c.Partition.DeleteRetentionMs, 24*3600*1000), Seed: 1,
	}
	var superseded []*bool
	for _, r := range c.Records {
		value, _ := r.value() // checked by valid
		for range max(r.Times, 1) {
			out := plugins.Record{Offset: start + tiers.Offset(len(b.Records)), Timestamp: cmp.Or(int64(r.Timestamp), r.Age.before(b.Now)), InTxn: r.InTxn, Value: value}
			if r.Key != nil {
				out.Key = []byte(*r.Key)
			}
			out.Headers = headersOf(r.Headers)
			b.Records = append(b.Records, out)
			superseded = append(superseded, r.Superseded)
		}
	}
	b.CleanBefore = start + tiers.Offset(len(b.Records))
	if c.Partition.Uncompacted {
		b.Flags |= plugins.BatchUncompacted
	}
	countNewer(b.Records, c.Partition.Uncompacted)
	for i := range b.Records {
		if r := &b.Records[i]; r.Key != nil {
			r.Superseded = or(superseded[i], r.Superseded)
		}
	}
	return b
}

func headersOf(byName map[string]string) (out []plugins.Header) {
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		out = append(out, plugins.Header{Key: name, Value: []byte(byName[name])})
	}
	return out
}

// replacements returns the expected replacement of each record of the batch, or nil.
func (c *Case) replacements() (out []*plugins.Replacement) {
	for _, r := range c.Records {
		var p *plugins.Replacement
		if r.After != nil {
			p = &plugins.Replacement{SetHeaders: r.After.Headers != nil, Headers: headersOf(r.After.Headers)}
			if r.After.Value != nil {
				p.Value = []byte(*r.After.Value)
			}
		}
		out = append(out, slices.Repeat([]*plugins.Replacement{p}, max(r.Times, 1))...)
	}
	return out
}

// keyList is a data set without values.
type keyList []string

func (l keyList) Contains(key []byte) bool { return slices.Contains(l, string(key)) }

func (keyList) IsText() (text, recorded bool) { return true, true }

// valueMap is a data set with values.
type valueMap map[string]string

func (m valueMap) Contains(key []byte) bool { return m[string(key)] != "" }

func (valueMap) IsText() (text, recorded bool) { return true, true }

func (m valueMap) Lookup(key []byte) (value []byte, found bool) {
	return []byte(m[string(key)]), m.Contains(key)
}

func or[T any](v *T, without T) T {
	if v == nil {
		return without
	}
	return *v
}
