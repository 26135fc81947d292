package s3wire

import (
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// MinIO closes such a connection without announcing it, so the next write on it would have an unknown outcome.
func TestConnectionOfARejectedWriteIsNotReused(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "rejected", http.StatusPreconditionFailed)
	}))
	defer server.Close()
	var pooled atomic.Int32
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{PutIdleConn: func(error) { pooled.Add(1) }})
	transport := NewTransport(HTTP{Header: time.Minute, Stall: time.Minute})
	for range 50 {
		req, _ := http.NewRequestWithContext(ctx, http.MethodPut, server.URL, strings.NewReader("x"))
		resp, err := transport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	if n := pooled.Load(); n > 0 {
		t.Errorf("%d connections went back to the pool", n)
	}
}
