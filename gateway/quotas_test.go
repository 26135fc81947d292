package gateway

import (
	"errors"
	"net/http"
	"testing"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func (s *site) setQuota(key string, limit *float64) {
	s.t.Helper()
	change := client.QuotaChange{Entity: client.QuotaEntity{DefaultUser: true}, Limits: map[string]*float64{key: limit}}
	_, err := s.api.ChangeQuota(s.t.Context(), change)
	s.must(err)
}

// With a quota of one byte per second, one request succeeds, and the next would have to wait too long.
func TestQuotasApplyToHTTPAndSurviveTheDisk(t *testing.T) {
	for _, kind := range []func(*Config){func(*Config) {}, objectFirst} {
		s := newSite(t, kind)
		records := []client.Record{{Value: make([]byte, 1000)}}
		produce := func() error { _, err := s.api.ProduceTo(t.Context(), "orders", 0, records...); return err }
		poll := func() error {
			_, err := s.api.Poll(t.Context(), "orders", 0, client.Poll{Strategy: "first"})
			return err
		}
		wantLimited := func(request func() error) {
			t.Helper()
			s.must(request())
			p, ok := errors.AsType[*client.Problem](request())
			if !ok || p.Status != http.StatusTooManyRequests || !p.Retryable {
				t.Fatalf("the second request got %+v", p)
			}
		}
		s.setQuota("producer_byte_rate", new(1.0))
		wantLimited(produce)
		s.setQuota("consumer_byte_rate", new(1.0))
		wantLimited(poll)
		s.setQuota("consumer_byte_rate", nil)
		if n := s.metric("strandline_quota_throttled_requests_total"); n != 2 {
			t.Errorf("%v throttled requests", n)
		}

		copyOrders(t, s.Node)
		s.setQuota("bucket_read_byte_rate", new(1.0))
		s.kill()
		s.start()
		s.rebuild(false)
		wantLimited(poll)
		wantLimited(produce)
	}
}
