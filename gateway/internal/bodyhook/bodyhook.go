// Package bodyhook lets a caller of the admin client watch the body of a request as it is sent.
package bodyhook

import (
	"context"
	"io"
	"net/http"
)

type key struct{}

// Hook returns a reader of the same bytes as body. ctx is that of the request.
type Hook func(ctx context.Context, body io.Reader) io.Reader

// With returns a context whose requests pass their bodies through hook.
func With(ctx context.Context, hook Hook) context.Context { return context.WithValue(ctx, key{}, hook) }

// Apply installs the hook of a request's context, if it has one.
func Apply(r *http.Request) {
	if hook, ok := r.Context().Value(key{}).(Hook); ok && r.ContentLength > 0 {
		r.Body = struct {
			io.Reader
			io.Closer
		}{hook(r.Context(), r.Body), r.Body}
	}
}
