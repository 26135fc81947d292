package kafka

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/replica"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

// The follower's side of a fetch between nodes.

var _ replica.OverlappingLeader = (*peer)(nil)

// Fetch requests all partitions at once. The response may exceed the size limit by one batch.
func (p *peer) Fetch(ctx context.Context, fs []replica.Fetch, wait time.Duration) ([]replica.Answer, error) {
	body, err := p.call(ctx, p.request(fs, wait), math.MaxInt32)
	if err != nil {
		return nil, tiers.E(tiers.TimedOut, "fetch from node", p.place, "%w", err)
	}
	out, err := decodeResponses(body, fs)
	if err != nil {
		return nil, tiers.E(tiers.Other, "fetch from node", p.place, "%w", err)
	}
	return out, nil
}

// FetchInSession implements replica.SessionLeader. Releases up to 0.5.0 serve a first request like any
// other, and return no session ID.
func (p *peer) FetchInSession(
	ctx context.Context, fs []replica.Fetch, first bool, wait time.Duration,
) ([]replica.Report, bool, error) {
	req := p.request(fs, wait)
	req.SessionEpoch = peerSessionBegin
	if !first {
		req.SessionID, req.SessionEpoch = p.session, peerSessionContinue
	}
	body, err := p.call(ctx, req, math.MaxInt32)
	if err != nil {
		return nil, false, tiers.E(tiers.TimedOut, "fetch from node", p.place, "%w", err)
	}
	reports, session, err := decodeReports(body)
	if err != nil {
		return nil, false, tiers.E(tiers.Other, "fetch from node", p.place, "%w", err)
	}
	p.session = session
	return reports, session == peerSessionID || session == peerSessionAmendable, nil
}

func (p *peer) request(fs []replica.Fetch, wait time.Duration) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version = peerFetch
	req.ReplicaState.ID, req.ReplicaState.Epoch = int32(p.d.Trust.Node), p.d.Epoch
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = int32(wait.Milliseconds()), 1, int32(p.d.MaxBytes)
	if p.overlaps {
		req.UnknownTags.Set(overlapTag, nil)
	}
	parts := make([]kmsg.FetchRequestTopicPartition, len(fs))
	for i, f := range fs {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].TopicID != f.Partition.Topic {
			t := kmsg.NewFetchRequestTopic()
			t.TopicID, t.Partitions = f.Partition.Topic, parts[i:i]
			req.Topics = append(req.Topics, t)
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = t.Partitions[:len(t.Partitions)+1]
		part := &t.Partitions[len(t.Partitions)-1]
		part.Default()
		part.Partition, part.CurrentLeaderEpoch = f.Partition.Index, int32(f.At.Epoch)
		part.FetchOffset, part.LastFetchedEpoch = int64(f.At.Next), int32(f.At.FetchedEpoch)
		part.LogStartOffset, part.HighWatermark = int64(f.At.LogStart), int64(f.At.HighWatermark)
		part.PartitionMaxBytes = int32(f.MaxBytes)
		setExcision(&part.UnknownTags, f.At.Erasure)
		if f.At.LastBatch != "" {
			part.UnknownTags.Set(lastBatchTag, []byte(f.At.LastBatch))
		}
	}
	return req
}

// decodeReports returns the partitions that a response lists. The records point into body.
func decodeReports(body []byte) (reports []replica.Report, session int32, err error) {
	resp := kmsg.NewPtrFetchResponse()
	resp.Version = peerFetch
	if err := resp.ReadFrom(body); err != nil {
		return nil, 0, fmt.Errorf("decode the leader's fetch response: %w", err)
	}
	if resp.ErrorCode != codeNone {
		return nil, 0, fmt.Errorf("the leader rejected the fetch: %w", kerr.ErrorForCode(resp.ErrorCode))
	}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			id := tiers.PartitionID{Topic: t.TopicID, Index: t.Partitions[j].Partition}
			reports = append(reports, replica.Report{Partition: id, Answer: replicaResponse(&t.Partitions[j], id)})
		}
	}
	return reports, resp.SessionID, nil
}

// decodeResponses returns the responses in request order. An omitted partition has no changes.
func decodeResponses(body []byte, fs []replica.Fetch) ([]replica.Answer, error) {
	reports, _, err := decodeReports(body)
	if err != nil {
		return nil, err
	}
	out := make([]replica.Answer, len(fs))
	next := 0
	for _, r := range reports {
		for ; next < len(fs) && fs[next].Partition != r.Partition; next++ {
			out[next] = fs[next].NothingNew()
		}
		if next == len(fs) {
			return nil, fmt.Errorf("the fetch response lists partition %s, which was not requested or is out of order",
				r.Partition)
		}
		out[next] = r.Answer
		next++
	}
	for ; next < len(fs); next++ {
		out[next] = fs[next].NothingNew()
	}
	return out, nil
}

func replicaResponse(p *kmsg.FetchResponseTopicPartition, id tiers.PartitionID) (a replica.Answer) {
	if p.ErrorCode != codeNone {
		a.Err = tiers.E(kindOfCode(p.ErrorCode), "fetch from leader", id.String(), "%w", kerr.ErrorForCode(p.ErrorCode))
		p.UnknownTags.Each(func(tag uint32, b []byte) {
			if beyond, ok := decodeBeyond(b); tag == beyondTag && ok {
				beyond.Erasure = excisionOf(&p.UnknownTags)
				a.Beyond = &beyond
			}
		})
		return a
	}
	a.Records, a.HighWatermark, a.LogStart = p.RecordBatches, tiers.Offset(p.HighWatermark), tiers.Offset(p.LogStartOffset)
	a.Unsynced = hasOverlapTag(&p.UnknownTags)
	if d := p.DivergingEpoch; d.Epoch >= 0 && d.EndOffset >= 0 {
		a.Diverging = &partition.EpochEnd{Epoch: tiers.LeaderEpoch(d.Epoch), End: tiers.Offset(d.EndOffset)}
	}
	return a
}
