package mesh

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"sync"

	"github.com/strandline-io/strandline/gateway/internal/stall"
	"github.com/strandline-io/strandline/tiers"
)

// endpoint sends and serves the requests of one Method. A request is a JSON array of arguments, and
// its response has one result for each.
type endpoint struct {
	mesh    *Mesh
	path    string
	in, out reflect.Type
	local   func(ctx context.Context, in, out any) error // takes pointers to those types
}

// call points to an argument, and to the places for its result and error.
type call struct {
	node    tiers.NodeID
	in, out any
	err     *error
}

// result is one element of a response.
type result struct {
	Value any        `json:"value"` // a pointer, so that decoding fills the caller's value
	Error string     `json:"error,omitempty"`
	Kind  tiers.Kind `json:"kind,omitempty"`
}

func (e *endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ins := reflect.New(reflect.SliceOf(e.in)).Elem()
	if json.NewDecoder(r.Body).Decode(ins.Addr().Interface()) != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	ctx, results := withShared(r.Context()), make([]result, ins.Len())
	for i := range results {
		results[i].Value = reflect.New(e.out).Interface()
		if err := e.local(ctx, ins.Index(i).Addr().Interface(), results[i].Value); err != nil {
			results[i].Error, results[i].Kind = err.Error(), tiers.KindOf(err)
		}
	}
	if json.NewEncoder(w).Encode(results) != nil {
		w.WriteHeader(http.StatusInternalServerError)
	}
}

// scatter completes the calls of all nodes. The local ones run while the requests are in flight.
func (e *endpoint) scatter(ctx context.Context, calls []call) {
	byNode := map[tiers.NodeID][]call{}
	for _, c := range calls {
		byNode[c.node] = append(byNode[c.node], c)
	}
	var requests sync.WaitGroup
	defer requests.Wait()
	for node, calls := range byNode {
		if !e.mesh.IsLocal(node) {
			requests.Go(func() { e.run(ctx, node, calls) })
		}
	}
	for node, calls := range byNode {
		if e.mesh.IsLocal(node) {
			e.run(ctx, node, calls)
		}
	}
}

// run completes the calls of one node.
func (e *endpoint) run(ctx context.Context, node tiers.NodeID, calls []call) {
	if e.mesh.IsLocal(node) {
		ctx := withShared(ctx)
		for _, c := range calls {
			*c.err = e.local(ctx, c.in, c.out)
		}
		return
	}
	if err := e.send(ctx, node, calls); err != nil {
		for _, c := range calls {
			reflect.ValueOf(c.out).Elem().SetZero() // a broken response may have filled a part of it
			*c.err = err
		}
	}
}

func (e *endpoint) send(ctx context.Context, node tiers.NodeID, calls []call) error {
	ins := make([]any, len(calls))
	for i, c := range calls {
		ins[i] = c.in
	}
	body, err := json.Marshal(ins)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := e.mesh.Do(node, req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return tiers.E(tiers.UnsupportedVersion, "", "",
			"node %d rejected %s with status %d: run the same release on all nodes", node, e.path, resp.StatusCode)
	}
	if err := readResults(stall.Reader(ctx, resp.Body), calls); err != nil {
		return noResponse(node, err)
	}
	return nil
}

// readResults decodes a response, which must have exactly one result for each call.
func readResults(body io.Reader, calls []call) error {
	dec := json.NewDecoder(body)
	expect := func(want json.Delim) error {
		got, err := dec.Token()
		if err == nil && got != want {
			return fmt.Errorf("the response is not an array of %d results", len(calls))
		}
		return err
	}
	if err := expect('['); err != nil {
		return err
	}
	for i, c := range calls {
		r := result{Value: c.out}
		if err := dec.Decode(&r); err != nil {
			return fmt.Errorf("read result %d of %d: %w", i+1, len(calls), err)
		}
		if r.Error != "" {
			*c.err = tiers.Unlabeled(r.Kind, errors.New(r.Error))
		}
	}
	return expect(']')
}
