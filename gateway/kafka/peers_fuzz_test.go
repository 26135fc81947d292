package kafka

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// requested are the requests whose responses are fuzzed.
func requested() []replica.Fetch {
	var fs []replica.Fetch
	for i := range int32(4) {
		fs = append(fs, replica.Fetch{Partition: tiers.PartitionID{Topic: tiers.TopicID{byte(1 + i/2)}, Index: i % 2}, At: partition.Position{HighWatermark: 3, LogStart: 1}})
	}
	return fs
}

// FuzzResponses decodes arbitrary bytes as a leader's response. It yields one result per request or
// none, and never an impossible log state.
func FuzzResponses(f *testing.F) {
	fs := requested()
	for _, a := range []replica.Answer{
		{Records: []byte("records"), HighWatermark: 4},
		{Diverging: &partition.EpochEnd{Epoch: 1, End: 2}},
		{Err: tiers.E(tiers.OffsetMoved, "", "", ""), Beyond: &partition.Beyond{LocalLogStart: 5, LogEnd: 9, Epoch: 2, EpochEnd: 7}},
	} {
		pulls := []*pull{pullOf(fs[1].Partition, a), pullOf(fs[2].Partition, a)}
		reported := &fetchResponse{version: peerFetch, topics: byTopic(pulls)}
		_, vec, _ := reported.encode(nil, nil)
		f.Add(bytes.Join(vec, nil))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		out, err := decodeResponses(body, fs)
		if err != nil {
			return
		}
		if len(out) != len(fs) {
			t.Fatalf("%d responses to %d fetches", len(out), len(fs))
		}
		for i, a := range out {
			if a.Beyond != nil && !a.Beyond.Valid() || a.Diverging != nil && (a.Diverging.Epoch < 0 || a.Diverging.End < 0) {
				t.Errorf("question %d: %+v", i, a)
			}
		}
	})
}

// FuzzFollow takes any bytes for a replica's fetch.
func FuzzFollow(f *testing.F) {
	p := &peer{d: Dialer{Trust: secretOf(2, "s"), Epoch: 7, MaxBytes: 1 << 20}}
	f.Add(p.request(requested(), 0).AppendTo(nil))
	f.Fuzz(func(t *testing.T, body []byte) {
		req := kmsg.NewPtrFetchRequest()
		req.Version = peerFetch
		if req.ReadFrom(body) != nil {
			return
		}
		for _, q := range fetches(req) {
			if q.MaxBytes < 0 {
				t.Errorf("%+v", q)
			}
		}
	})
}

// FuzzGreeting: decoding is lossless, so a proof covers every byte.
func FuzzGreeting(f *testing.F) {
	f.Add(greeting{from: 2, to: 1, nonce: nonce{3}, cluster: testCluster}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if g, ok := decodeGreeting(b); ok && !bytes.Equal(g.encode(), b) {
			t.Errorf("%x became %+v", b, g)
		}
	})
}
