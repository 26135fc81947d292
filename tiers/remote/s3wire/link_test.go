package s3wire_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/s3srv"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

// link is a store that discards uploads, behind a link that all requests share.
type link struct {
	rate      int64 // bytes per second; 0 is unlimited
	failEvery int64 // every n-th part fails after it was received; 0 is never

	parts, received atomic.Int64
	mu              sync.Mutex
	free            time.Time
}

func (l *link) Write(p []byte) (int, error) {
	l.received.Add(int64(len(p)))
	if l.rate > 0 {
		l.mu.Lock()
		wait := max(time.Until(l.free), -20*time.Millisecond) + time.Duration(len(p))*time.Second/time.Duration(l.rate)
		l.free = time.Now().Add(wait)
		l.mu.Unlock()
		time.Sleep(wait)
	}
	return len(p), nil
}

func (l *link) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(l, r.Body)
	w.Header().Set("ETag", `"e"`)
	switch {
	case r.URL.Query().Has("uploads"):
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodPost:
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>logs</Bucket><ETag>e</ETag></CompleteMultipartUploadResult>")
	case r.Method == http.MethodPut && l.failEvery > 0 && l.parts.Add(1)%l.failEvery == 0:
		respond(w, 500, "InternalError", "injected")
	}
}

type zeroFile struct{}

func (zeroFile) ReadAt(p []byte, _ int64) (int, error) {
	clear(p)
	return len(p), nil
}

// upload sends segments concurrently, as a node does, and returns the bytes sent per byte stored.
func (l *link) upload(tb testing.TB, driver string, segments, size int64, changes ...change) float64 {
	tb.Helper()
	server := httptest.NewServer(l)
	defer server.Close()
	b := open(tb, driver, s3srv.Bucket{Name: "logs", Endpoint: server.URL, AccessKey: "a", SecretKey: "s"}, changes...)
	b = remote.WithRetry(remote.WithGate(b, remote.NewGate(remote.GateOptions{})), remote.RetryOptions{})
	var wg sync.WaitGroup
	for i := range segments {
		wg.Go(func() {
			if _, err := b.Put(tb.Context(), fmt.Sprint("topics/", i), remote.ReaderAtBody(zeroFile{}, 0, size), remote.PutOptions{}); err != nil {
				tb.Error(err)
			}
		})
	}
	wg.Wait()
	return float64(l.received.Load()) / float64(segments*size)
}

func TestOnlyFailedPartsAreRetried(t *testing.T) {
	for driver := range drivers {
		l := &link{failEvery: 20}
		l.upload(t, driver, 1, 40*s3wire.MinPartSize, func(c *s3wire.Config) { c.PartSize = s3wire.MinPartSize })
		if got := l.parts.Load(); got != 42 {
			t.Errorf("%s sent %d parts, want 40 and 2 retries", driver, got)
		}
	}
}

// BenchmarkSlowLink uploads four segments at once with the default settings. It takes minutes.
//
// Measured on two idle cores with -benchtime 1x: four uploads use more than 99% of the bandwidth at 1
// and 6 MiB/s, and send no byte twice. If every 20th part fails, resending adds 5%.
func BenchmarkSlowLink(b *testing.B) {
	for _, c := range []struct{ mib, size int64 }{{6, 128 << 20}, {1, 64 << 20}} {
		b.Run(fmt.Sprint(c.mib, "MiBps"), func(b *testing.B) {
			for b.Loop() {
				l, began := &link{rate: c.mib << 20}, time.Now()
				b.ReportMetric(l.upload(b, s3wire.DriverS3, 4, c.size), "sent/stored")
				b.ReportMetric(100*float64(4*c.size)/time.Since(began).Seconds()/float64(l.rate), "%link")
			}
		})
	}
}
