package relay

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/gateway/internal/stall"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
)

const (
	locatePath = "/relay/locate"
	readPath   = "/relay/read"
	// maxMessage limits a request, and a response without its records.
	maxMessage = 64 << 20
	// maxSilence is how long a leader may pause within the records of a response.
	maxSilence = 5 * time.Second
)

// Node is what a Relay needs of a broker.
type Node interface {
	OwnerByID(id tiers.TopicID, index int32) (*partition.Owner, error)
	NearbyReader(id tiers.PartitionID) *partition.NearbyReader
}

// Relay is one node's end of the protocol, both as a leader and for its clients' fetches.
type Relay struct {
	node Node
	mesh *mesh.Mesh
	seed maphash.Seed
}

// New starts to serve the requests of other nodes.
func New(node Node, m *mesh.Mesh) *Relay {
	r := &Relay{node, m, maphash.MakeSeed()}
	m.Handle("POST "+locatePath, handler(r.locate))
	m.Handle("POST "+readPath, handler(r.read))
	return r
}

// handler serves a message. The response is its length in four bytes, itself, and the records.
type handler func(context.Context, *request) (_ []answer, records []byte)

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var req request
	body, err := io.ReadAll(io.LimitReader(r.Body, maxMessage))
	if err != nil || decode(body, req.layout) != nil || len(req.queries) == 0 || req.maxBytes < 0 {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	answers, records := h(r.Context(), &req)
	head := encode((&response{answers, len(records)}).layout)
	w.Header()["Content-Type"], w.Header()["Date"] = nil, nil
	if _, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(head))), head...)); err == nil {
		_, _ = w.Write(records) // the caller reports a broken connection
	}
}

func (r *Relay) owner(id tiers.PartitionID) (*partition.Owner, error) {
	o, err := r.node.OwnerByID(id.Topic, id.Index)
	if err != nil {
		return nil, tiers.Unlabeled(tiers.NotLeader, err)
	}
	return o, nil
}

// version identifies the parts of a View that a waiting fetch depends on. It is never 0.
func (r *Relay) version(v *partition.View) uint64 {
	return 1 | maphash.Comparable(r.seed, struct {
		start, stable, high tiers.Offset
		history             tiers.HistoryID
		epoch               tiers.LeaderEpoch
		offline             bool
	}{v.LogStart, v.LastStable, v.HighWatermark, v.History, v.Epoch, v.Err != nil})
}

// locate answers the queries whose partitions have changed, and waits if there are none.
func (r *Relay) locate(ctx context.Context, req *request) (answers []answer, _ []byte) {
	owners, news := make([]*partition.Owner, len(req.queries)), make(chan struct{}, 1)
	for i, q := range req.queries {
		var err error
		if owners[i], err = r.owner(q.id); err != nil {
			answers = append(answers, unreachable(i, err))
		} else if req.wait > 0 {
			defer owners[i].Subscribe(news)()
		}
	}
	timer := time.NewTimer(req.wait)
	defer timer.Stop()
	for {
		for i, q := range req.queries {
			if owners[i] == nil {
				continue
			}
			// The version is taken first, so a change during Locate causes another answer.
			if version := r.version(owners[i].View()); version != q.seen {
				l, err := owners[i].Locate(ctx, req.readRequest(q))
				answers = append(answers, answer{query: i, version: version, Location: l})
				answers[len(answers)-1].fail(err)
			}
		}
		if len(answers) > 0 {
			return answers, nil
		}
		select {
		case <-news:
		case <-timer.C:
			return nil, nil
		case <-ctx.Done():
			return nil, nil
		}
	}
}

// read returns the records of the first query. The answer has no location.
func (r *Relay) read(ctx context.Context, req *request) (_ []answer, records []byte) {
	o, err := r.owner(req.queries[0].id)
	if err != nil {
		return []answer{unreachable(0, err)}, nil
	}
	// The stamp is taken first, so a rewrite during the read invalidates the records.
	before := req.readRequest(req.queries[0])
	before.Isolation = partition.ReadUncommitted
	l, err := o.Locate(ctx, before)
	a := answer{Watermarks: l.Watermarks, History: l.History, Epoch: l.Epoch}
	if a.fail(err); err != nil {
		return []answer{a}, nil
	}
	res, err := o.Read(ctx, req.readRequest(req.queries[0]))
	a.Location = partition.Location{
		Watermarks: res.View.Watermarks, History: res.View.History, Epoch: res.View.Epoch,
		Diverging: res.Diverging, Rewrites: l.Rewrites, Aborted: res.Aborted,
	}
	a.fail(err)
	return []answer{a}, res.Records
}

// unreachable answers a query that no leader has seen. NotLeader makes the client refresh its metadata.
func unreachable(query int, err error) answer {
	none := tiers.NoOffset
	a := answer{
		query: query, kind: tiers.NotLeader, failure: err.Error(),
		LogStart: none, LocalLogStart: none, LastStable: none, HighWatermark: none,
	}
	return a
}

// call sends a message to a leader. alloc provides the memory for records, and is nil if none are expected.
//
// Records that have begun to arrive outlast the deadline of ctx. No cache keeps them, so on a slow link each fetch
// would otherwise request them again and give up at the same point.
func (r *Relay) call(ctx context.Context, leader tiers.NodeID, path string, req *request, alloc func(int) []byte) (
	answers []answer, records []byte, _ error,
) {
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	var arriving atomic.Bool
	defer context.AfterFunc(ctx, func() {
		if !arriving.Load() || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
			cancel()
		}
	})()
	post, err := http.NewRequestWithContext(sending, http.MethodPost, path, bytes.NewReader(encode(req.layout)))
	if err != nil {
		return nil, nil, err
	}
	resp, err := r.mesh.Do(leader, post)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, nil, fmt.Errorf("node %d rejected %s with status %d", leader, path, resp.StatusCode)
	}
	got, err := readResponse(resp.Body, len(req.queries))
	if err == nil && got.records > 0 && alloc != nil {
		arriving.Store(true)
		quiet, stop := stall.After(sending, maxSilence)
		defer stop()
		defer context.AfterFunc(quiet, cancel)()
		records = alloc(got.records)
		_, err = io.ReadFull(stall.Reader(quiet, resp.Body), records)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read the response of node %d: %w", leader, err)
	}
	return got.answers, records, nil
}

// readResponse reads a response to n queries, up to its records.
func readResponse(body io.Reader, n int) (got response, err error) {
	var size uint32
	if err := binary.Read(body, binary.BigEndian, &size); err != nil {
		return got, err
	}
	head, err := io.ReadAll(io.LimitReader(body, int64(min(size, maxMessage))))
	if err != nil {
		return got, err
	}
	stray := func(a answer) bool { return a.query < 0 || a.query >= n }
	if err := decode(head, got.layout); err != nil {
		return got, err
	}
	if got.records < 0 || got.records >= 1<<31 || slices.ContainsFunc(got.answers, stray) {
		return got, errMalformed
	}
	return got, nil
}
