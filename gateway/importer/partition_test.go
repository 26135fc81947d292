package importer

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/pause"
)

// slowNode takes the given time for each byte of a request.
type slowNode time.Duration

func (n slowNode) RoundTrip(r *http.Request) (*http.Response, error) {
	for range r.ContentLength {
		if !pause.For(r.Context(), time.Duration(n)) {
			return nil, context.Cause(r.Context())
		}
		if _, err := r.Body.Read(make([]byte, 1)); err != nil {
			return nil, err
		}
	}
	return httptest.NewRecorder().Result(), nil
}

func TestRequestFailsOnlyIfItStalls(t *testing.T) {
	for perByte, stalls := range map[time.Duration]bool{requestTimeout / 2: false, 2 * requestTimeout: true} {
		bubble.Test(t, func(t *testing.T) {
			api := client.New("127.0.0.1:0", &http.Client{Transport: slowNode(perByte)})
			p := partition{Import: &Import{o: Options{Admin: api}}, topic: &topic{}}
			if _, err := p.post(t.Context(), 1, make([]byte, 10)); (err != nil) != stalls {
				t.Errorf("with %s for each byte: %v", perByte, err)
			}
		})
	}
}
