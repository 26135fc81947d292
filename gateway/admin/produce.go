package admin

// Producing records over HTTP. The whole request is validated before the first record is written.

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/quota"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// maxRecords is the maximum size of a produce request's body.
const maxRecords = 32 << 20

func (s *Server) produceToPartition(w http.ResponseWriter, r *http.Request) error {
	_, index, err := s.owner(r)
	if err != nil {
		return err
	}
	return s.produce(w, r, func([]partition.Record) ([]int32, error) { return []int32{index}, nil })
}

func (s *Server) produceToTopic(w http.ResponseWriter, r *http.Request) error {
	t, err := s.topic(r)
	if err != nil {
		return err
	}
	return s.produce(w, r, func(rs []partition.Record) (to []int32, err error) {
		keyless := int32(-1)
		for _, rec := range rs {
			if rec.Key != nil {
				to = append(to, broker.PartitionOf(rec.Key, len(t.Partitions)))
				continue
			}
			if keyless < 0 { // one partition for all keyless records, so that they form few batches
				if keyless, err = s.o.Broker.AnyPartition(t.Name); err != nil {
					return nil, err
				}
			}
			to = append(to, keyless)
		}
		return to, nil
	})
}

// produce writes the records of a request. choose selects the partition of each record, or one for
// all of them.
func (s *Server) produce(w http.ResponseWriter, r *http.Request, choose func([]partition.Record) ([]int32, error)) error {
	if err := s.awaitQuotas(w, r, quota.Produce); err != nil {
		return err
	}
	in := &body{ReadCloser: r.Body, s: s, ctx: r.Context()}
	defer in.end()
	r.Body = in
	rs, warnings, err := s.recordsOf(r)
	s.o.Quotas.Charge(quotaClient(r), quota.Produce, float64(in.came))
	if err != nil {
		return err
	}
	to, err := choose(rs)
	if err != nil {
		return err
	}
	shares, err := s.share(r.Context(), r.PathValue("topic"), rs, to)
	if err != nil {
		return err
	}
	written, err := appendAll(r.Context(), shares, len(rs))
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, client.Produced{Records: written, Warnings: warnings})
}

// inputRecord is a record of a produce request.
type inputRecord struct {
	client.Record
	lacksValue bool // it has no value field, not even a null one
}

func (r *inputRecord) UnmarshalJSON(b []byte) error {
	if err := r.Record.UnmarshalJSON(b); err != nil || r.Value != nil {
		return err
	}
	var fields struct {
		Value  json.RawMessage `json:"value"`
		Base64 json.RawMessage `json:"value_base64"`
	}
	err := json.Unmarshal(b, &fields)
	r.lacksValue = fields.Value == nil && fields.Base64 == nil
	return err
}

// recordsOf reads the records of a request. A poll response is a valid body; its other fields are
// ignored.
func (s *Server) recordsOf(r *http.Request) (_ []partition.Record, warnings []string, _ error) {
	var in struct {
		client.Polled
		Records []inputRecord `json:"records"`
	}
	if err := readJSON(r, &in, false); err != nil {
		return nil, nil, err
	}
	if in.Records == nil { // an empty list is valid, because a poll returns one at the log end
		return nil, nil, tiers.E(tiers.InvalidRequest, "produce", "", `records is required: send {"records": [{"key": "k", "value": "v"}]}`)
	}
	now := s.o.Broker.Now().UnixMilli()
	out := make([]partition.Record, len(in.Records))
	for i, rec := range in.Records {
		out[i] = partition.Record{Timestamp: now, Key: rec.Key, Value: rec.Value}
		if rec.lacksValue && warnings == nil {
			const text = `record %d has no value, so it is a tombstone; write "value": null to mean that`
			warnings = []string{fmt.Sprintf(text, i)}
		}
		if !rec.Timestamp.IsZero() {
			out[i].Timestamp = rec.Timestamp.UnixMilli()
		}
		for _, h := range rec.Headers {
			out[i].Headers = append(out[i].Headers, partition.RecordHeader(h))
		}
	}
	return out, warnings, nil
}

// share holds the records of a request that go to one partition.
type share struct {
	partition int32
	places    []int // indexes of the records in the request
	write     func(context.Context) ([]tiers.Offset, error)
	offsets   []tiers.Offset
	err       error
}

// share groups the records by partition and has each partition validate its own.
func (s *Server) share(ctx context.Context, topic string, rs []partition.Record, to []int32) ([]*share, error) {
	places := map[int32][]int{}
	for i := range rs {
		at := to[min(i, len(to)-1)]
		places[at] = append(places[at], i)
	}
	var out []*share
	for _, at := range slices.Sorted(maps.Keys(places)) {
		sh := &share{partition: at, places: places[at]}
		own := make([]partition.Record, len(sh.places))
		for i, place := range sh.places {
			own[i] = rs[place]
		}
		var err error
		if sh.write, err = s.draft(ctx, remoteShare{Partition: tiers.TopicPartition{Topic: topic, Partition: at}, Records: own}); err != nil {
			return nil, err
		}
		out = append(out, sh)
	}
	return out, nil
}

// remoteShare is a share that is forwarded to the partition's leader.
type remoteShare struct {
	Partition  tiers.TopicPartition
	Records    []partition.Record
	HeaderKeys [][]byte // of all records, because a JSON string cannot hold arbitrary bytes
	Write      bool     // false only validates the records
}

// draft has the leader validate records, and returns the function that writes them.
func (s *Server) draft(ctx context.Context, r remoteShare) (func(context.Context) ([]tiers.Offset, error), error) {
	leader := s.o.Broker.LeaderOf(r.Partition)
	if s.mesh.IsLocal(leader) {
		d, err := s.localDraft(r)
		return d.Append, err
	}
	for _, record := range r.Records {
		for _, h := range record.Headers {
			r.HeaderKeys = append(r.HeaderKeys, []byte(h.Key))
		}
	}
	_, err := s.peers.produce.Call(ctx, leader, r)
	r.Write = true
	return func(ctx context.Context) ([]tiers.Offset, error) { return s.peers.produce.Call(ctx, leader, r) }, err
}

func (s *Server) localDraft(r remoteShare) (partition.Draft, error) {
	o, err := s.o.Broker.Owner(r.Partition.Topic, r.Partition.Partition)
	if err != nil {
		return partition.Draft{}, err
	}
	return o.Draft(r.Records)
}

func (s *Server) produceShare(ctx context.Context, r remoteShare) ([]tiers.Offset, error) {
	for _, record := range r.Records {
		for i := range record.Headers {
			record.Headers[i].Key, r.HeaderKeys = string(r.HeaderKeys[0]), r.HeaderKeys[1:]
		}
	}
	d, err := s.localDraft(r)
	if err != nil || !r.Write {
		return nil, err
	}
	return d.Append(ctx)
}

// appendAll writes the shares concurrently, because each waits for the disk.
func appendAll(ctx context.Context, shares []*share, records int) ([]client.Written, error) {
	var all sync.WaitGroup
	for _, sh := range shares {
		all.Go(func() { sh.offsets, sh.err = sh.write(ctx) })
	}
	all.Wait()
	out, n, failed := make([]client.Written, records), 0, error(nil)
	for _, sh := range shares {
		for i, place := range sh.places {
			out[place] = client.Written{Partition: sh.partition, Offset: int64(tiers.NoOffset)}
			if i < len(sh.offsets) {
				out[place].Offset = int64(sh.offsets[i])
				n++
			}
		}
		if failed == nil {
			failed = sh.err
		}
	}
	if failed != nil && n > 0 {
		return nil, &partialWrite{failed, out, n}
	}
	return out, failed
}

// partialWrite is the error of a request that was written in part.
type partialWrite struct {
	err     error
	records []client.Written
	written int
}

func (p *partialWrite) Error() string {
	return fmt.Sprintf("%d of %s %s written, as listed in `records`; resend the others: %v",
		p.written, human.Count(len(p.records), "record"), human.Plural(p.written, "was", "were"), p.err)
}

func (p *partialWrite) Unwrap() error { return p.err }
