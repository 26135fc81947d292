// A policy that reads every fact that there is: its output is a checksum of its input.
package main

import "github.com/strandline-io/strandline/plugins/sdk/go/tlp"

type reader struct {
	Salt    int64    `json:"salt"`
	Word    string   `json:"word"`
	Flag    bool     `json:"flag"`
	Numbers []int64  `json:"numbers"`
	Words   []string `json:"words"`
}

type sum uint64

func (s *sum) mix(vs ...int64) {
	for _, v := range vs {
		*s = (*s ^ sum(v)) * 1099511628211
	}
}

func (s *sum) bytes(b []byte) {
	for _, c := range b {
		s.mix(int64(c))
	}
}

func (s *sum) fold() uint32 { return uint32(*s ^ *s>>32) }

func (r *reader) begin() *sum {
	s := sum(14695981039346656037)
	s.mix(r.Salt)
	s.bytes([]byte(r.Word))
	if r.Flag {
		s.mix(1)
	}
	s.mix(r.Numbers...)
	for _, w := range r.Words {
		s.bytes([]byte(w))
		s.mix(0)
	}
	return &s
}

func init() {
	r := &reader{}
	tlp.Retention(r)
	tlp.Compaction(r)
}

func main() {}

func (*reader) Valid() error { return nil }

func (r *reader) Retain(p *tlp.Pass, out []tlp.Decision) error {
	if r.Salt == 13 {
		panic("broken on purpose")
	}
	sum := r.begin()
	sum.mix(int64(p.Flags), p.Now, p.LogStart, p.LocalLogStart, p.HighWatermark, p.LastStable, p.RemoteEnd, p.ProtectedEnd)
	sum.mix(int64(p.Partition), int64(p.LeaderEpoch), p.TotalBytes, p.LocalBytes, p.RetentionMs, p.RetentionBytes)
	sum.bytes([]byte(p.Topic()))
	sum.mix(p.TopicBytes(), p.FreeDiskBytes())
	for i, s := range p.Segments() {
		sum.mix(s.Base, s.End, s.Size, s.MaxTimestamp, s.FirstTimestamp, int64(s.FirstEpoch), int64(s.LastEpoch))
		sum.mix(int64(s.Flags), int64(s.Tier), int64(s.Records))
		out[i] = tlp.Decision{Action: tlp.PinLocal, Tier: tlp.Remote, Reason: uint16(*sum % 256), Arg: sum.fold()}
	}
	return nil
}

func (r *reader) Compact(b *tlp.Batch, out *tlp.Verdicts) error {
	sum := r.begin()
	sum.mix(int64(b.Flags), int64(b.ValuePrefix), b.Now, b.BaseOffset, b.CleanBefore, b.TombstoneHorizon, b.LogStart)
	sum.mix(int64(b.Seed), int64(b.Partition), int64(b.Seq))
	sum.bytes([]byte(b.Topic()))
	head := *sum // a verdict must not depend on the records beside it
	for i, r := range b.Records() {
		*sum = head
		sum.mix(int64(r.OffsetDelta), int64(r.Attributes), r.Timestamp, int64(r.ValueLen), int64(r.KeyHash))
		sum.bytes(b.Key(r))
		sum.bytes(b.Value(r))
		for key, value := range b.Headers(r) {
			sum.bytes(key)
			sum.bytes(value)
		}
		if sum.fold()%2 == 1 {
			out.Drop(i, uint16(sum.fold()>>24))
		}
	}
	return nil
}
