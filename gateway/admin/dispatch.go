package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/pause"
)

// dispatch runs a request here or on the node that must run it. An operator's request for a partition
// follows the leader: if the leader epoch ends under it, it runs again, wherever the next leader is.
func (s *Server) dispatch(w http.ResponseWriter, r *http.Request, rt route, grant access.Grant) error {
	if !grant.Scope.Includes(rt.scope) {
		return s.serveRoute(w, r, rt, grant)
	}
	r, end := paceBody(w, r)
	defer end()
	repeatable, trims := rt.followsLeader(), false
	// The leader's problem is not passed on if another attempt follows, or if its outcome is not the whole truth.
	intercept := func(err error) bool { return trims || repeatable && broker.EpochEnded(err) }
	run := func(r *http.Request) error {
		if s.mesh != nil {
			if node := s.nodeFor(r); !s.mesh.IsLocal(node) {
				return s.forward(w, r, node, grant, intercept)
			}
		}
		return s.serveRoute(w, r, rt, grant)
	}
	if !repeatable {
		return run(r)
	}
	tp, err := s.partitionOf(r)
	if err != nil {
		return run(r)
	}
	body, unread := io.ReadAll(http.MaxBytesReader(w, r.Body, rt.bodyLimit()))
	trims = confirmsTrim(rt, body)
	uncertain := false // some attempt may have trimmed
	attempt := func(tiers.NodeID) error {
		again := r.WithContext(r.Context())
		again.Body = io.NopCloser(bytes.NewReader(body))
		if unread != nil { // the handler reports it
			again.Body = io.NopCloser(io.MultiReader(again.Body, failingReader{unread}))
			return s.serveRoute(w, again, rt, grant)
		}
		err := run(again)
		uncertain = uncertain || trims && mayHaveTrimmed(err)
		return err
	}
	err = s.o.Broker.OnLeader(r.Context(), tp, attempt)
	if uncertain {
		return withUnknownOutcome(err)
	}
	return err
}

// followsLeader reports whether a route runs on a partition's leader and is safe to repeat.
func (rt route) followsLeader() bool {
	method, pattern, _ := rt.split()
	switch path.Base(pattern) {
	case "produce", "poll": // a second attempt could duplicate or skip records
		return false
	case "batches": // the importer resumes by itself, and a copy of the body would evade the memory budget
		return false
	case "reopen": // another replica has lost other records than those whose loss was accepted
		return false
	case "progress": // the group's coordinator changes it
		return method == http.MethodGet
	}
	return strings.HasPrefix(pattern, partitionPath)
}

// onceReplicated repeats do for a moment if it may have failed only because the high watermark lags. That
// is normal after an election, until the followers have fetched from the new leader, and after a roll.
func onceReplicated(ctx context.Context, o *partition.Owner, do func() error) error {
	const attempts, interval = 40, 50 * time.Millisecond
	for attempt := 1; ; attempt++ {
		committed := o.View().HighWatermark
		err := do()
		kind := tiers.KindOf(err)
		early := (kind == tiers.OffsetNotAvailable || kind == tiers.OffsetOutOfRange) && committed < o.View().LogEnd
		if !early || attempt == attempts || !pause.For(ctx, interval) {
			return err
		}
	}
}

type failingReader struct{ err error }

func (f failingReader) Read([]byte) (int, error) { return 0, f.err }

// errorOf returns the error of a response whose problem has a tiers.Kind, or nil. The body of the response stays
// readable.
func errorOf(resp *http.Response) error {
	if resp.StatusCode < http.StatusBadRequest {
		return nil
	}
	var read bytes.Buffer
	var p client.Problem
	_ = json.NewDecoder(io.TeeReader(resp.Body, &read)).Decode(&p) // another body has no kind
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&read, resp.Body), resp.Body}
	for kind := range statuses() {
		if kind.String() == p.Kind {
			return outcomeError{tiers.Unlabeled(kind, peerProblem{p.Detail, p.TrashGap}), p.Outcome}
		}
	}
	return nil
}

// peerProblem is the cause of another node's problem.
type peerProblem struct {
	detail string
	gap    client.TrashGap
}

func (p peerProblem) Error() string { return p.detail }
