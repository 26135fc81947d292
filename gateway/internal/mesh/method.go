package mesh

import (
	"context"
	"reflect"

	"github.com/strandline-io/strandline/tiers"
)

// Method is a function that can be called on any node. Its argument and result travel as JSON, so a
// later release may add fields to them, but must not rename any.
//
// It only adds types to an endpoint. Keep it thin, because Go compiles its methods for every pair of
// types, and again in every package that can reach that pair.
type Method[In, Out any] struct{ endpoint *endpoint }

const callPrefix = "/call/"

// Register offers f to the other nodes under a unique name.
func Register[In, Out any](m *Mesh, name string, f func(context.Context, In) (Out, error)) Method[In, Out] {
	e := &endpoint{
		mesh: m, path: callPrefix + name, in: reflect.TypeFor[In](), out: reflect.TypeFor[Out](),
		local: func(ctx context.Context, in, out any) (err error) {
			*out.(*Out), err = f(ctx, *in.(*In))
			return err
		},
	}
	m.Handle("POST "+e.path, e)
	return Method[In, Out]{e}
}

// Call runs the method on a node. A result that accompanies an error is preserved.
func (m Method[In, Out]) Call(ctx context.Context, node tiers.NodeID, in In) (out Out, err error) {
	m.endpoint.run(ctx, node, []call{{node, &in, &out, &err}})
	return out, err
}

// Scatter runs the method for each argument on that argument's node. It sends one request to each
// node, concurrently, and returns the results in the order of the arguments.
func (m Method[In, Out]) Scatter(ctx context.Context, ins []In, nodeOf func(In) tiers.NodeID) ([]Out, []error) {
	outs, errs := make([]Out, len(ins)), make([]error, len(ins))
	calls := make([]call, len(ins))
	for i := range ins {
		calls[i] = call{nodeOf(ins[i]), &ins[i], &outs[i], &errs[i]}
	}
	m.endpoint.scatter(ctx, calls)
	return outs, errs
}

// Offers reports whether a node's release has a method. It does not run the method.
func (m *Mesh) Offers(ctx context.Context, node tiers.NodeID, name string) (bool, error) {
	if m.IsLocal(node) {
		return true, nil
	}
	err := (&endpoint{mesh: m, path: callPrefix + name}).send(ctx, node, nil)
	if tiers.KindOf(err) == tiers.UnsupportedVersion {
		return false, nil
	}
	return err == nil, err
}

// Shared returns a value that the calls of one request share on the node that runs them. It starts as the zero
// value, and needs no lock, because those calls run in turn. ctx is that of a call, and a method uses only one T.
func Shared[T any](ctx context.Context) *T {
	slot, ok := ctx.Value(sharedKey{}).(*any)
	if !ok {
		return new(T)
	}
	if *slot == nil {
		*slot = new(T)
	}
	return (*slot).(*T)
}

type sharedKey struct{}

func withShared(ctx context.Context) context.Context {
	return context.WithValue(ctx, sharedKey{}, new(any))
}
