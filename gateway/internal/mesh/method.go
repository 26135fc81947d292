package mesh

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"github.com/strandline-io/strandline/tiers"
)

// Method is a function that can be called on any node. Its argument and result travel as JSON, so a
// later release may add fields to them, but must not rename any.
type Method[In, Out any] struct {
	mesh  *Mesh
	path  string
	local func(context.Context, In) (Out, error)
}

// result is one element of a response.
type result[Out any] struct {
	Value Out        `json:"value"`
	Error string     `json:"error,omitempty"`
	Kind  tiers.Kind `json:"kind,omitempty"`
}

// Register offers f to the other nodes under a unique name.
func Register[In, Out any](m *Mesh, name string, f func(context.Context, In) (Out, error)) Method[In, Out] {
	method := Method[In, Out]{m, "/call/" + name, f}
	m.Handle("POST "+method.path, http.HandlerFunc(method.serve))
	return method
}

func (m Method[In, Out]) serve(w http.ResponseWriter, r *http.Request) {
	var ins []In
	if json.NewDecoder(r.Body).Decode(&ins) != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	results := make([]result[Out], len(ins))
	for i, in := range ins {
		var err error
		if results[i].Value, err = m.local(r.Context(), in); err != nil {
			results[i].Error, results[i].Kind = err.Error(), tiers.KindOf(err)
		}
	}
	if json.NewEncoder(w).Encode(results) != nil {
		w.WriteHeader(http.StatusInternalServerError)
	}
}

// Call runs the method on a node. A result that accompanies an error is preserved.
func (m Method[In, Out]) Call(ctx context.Context, node tiers.NodeID, in In) (Out, error) {
	outs, errs := m.batch(ctx, node, []In{in})
	return outs[0], errs[0]
}

// Scatter runs the method for each argument on that argument's node. It sends one request to each
// node, concurrently, and returns the results in the order of the arguments.
func (m Method[In, Out]) Scatter(ctx context.Context, ins []In, nodeOf func(In) tiers.NodeID) ([]Out, []error) {
	positions, batches := map[tiers.NodeID][]int{}, map[tiers.NodeID][]In{}
	for i, in := range ins {
		node := nodeOf(in)
		positions[node], batches[node] = append(positions[node], i), append(batches[node], in)
	}
	outs, errs := make([]Out, len(ins)), make([]error, len(ins))
	run := func(node tiers.NodeID) {
		values, failures := m.batch(ctx, node, batches[node])
		for k, i := range positions[node] {
			outs[i], errs[i] = values[k], failures[k]
		}
	}
	var requests sync.WaitGroup
	defer requests.Wait()
	var local []tiers.NodeID
	for node := range batches {
		if m.mesh.IsLocal(node) {
			local = append(local, node)
		} else {
			requests.Go(func() { run(node) })
		}
	}
	for _, node := range local {
		run(node)
	}
	return outs, errs
}

func (m Method[In, Out]) batch(ctx context.Context, node tiers.NodeID, ins []In) ([]Out, []error) {
	outs, errs := make([]Out, len(ins)), make([]error, len(ins))
	if m.mesh.IsLocal(node) {
		for i, in := range ins {
			outs[i], errs[i] = m.local(ctx, in)
		}
		return outs, errs
	}
	results, err := m.send(ctx, node, ins)
	for i := range ins {
		if errs[i] = err; err != nil {
			continue
		}
		if outs[i] = results[i].Value; results[i].Error != "" {
			errs[i] = tiers.Unlabeled(results[i].Kind, errors.New(results[i].Error))
		}
	}
	return outs, errs
}

func (m Method[In, Out]) send(ctx context.Context, node tiers.NodeID, ins []In) (results []result[Out], _ error) {
	body, err := json.Marshal(ins)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, m.path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := m.mesh.Do(node, req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, tiers.E(tiers.UnsupportedVersion, "", "", "node %d rejected %s with status %d: run the same release on all nodes", node, m.path, resp.StatusCode)
	}
	if err = json.NewDecoder(resp.Body).Decode(&results); err == nil && len(results) != len(ins) {
		err = fmt.Errorf("the number of results in the response is %d, expected %d", len(results), len(ins))
	}
	if err != nil {
		return nil, noResponse(node, err)
	}
	return results, nil
}
