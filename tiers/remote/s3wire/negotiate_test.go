package s3wire_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

// quirk imitates a store: it edits a request, or returns the status and code of an error response.
type quirk func(r *http.Request) (status int, code string)

// imitate routes a bucket through a proxy that applies q and signs each request again.
func imitate(t on, q quirk) change {
	sb := t.bucket
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host, _ = strings.Cut(sb.Endpoint, "://")
		sb.Sign(r.Out)
	}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status, code := q(r); status != 0 {
			_, _ = io.Copy(io.Discard, r.Body)
			respond(w, status, code, "injected")
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return through(server.URL)
}

// ignores drops the request headers that start with one of the prefixes.
func ignores(prefixes ...string) quirk {
	return func(r *http.Request) (int, string) {
		for name := range r.Header {
			for _, p := range prefixes {
				if strings.HasPrefix(name, p) && !r.URL.Query().Has("delete") {
					r.Header.Del(name)
				}
			}
		}
		return 0, ""
	}
}

// rejects fails the requests whose header contains value.
func rejects(header, value string, status int, code string) quirk {
	return func(r *http.Request) (int, string) {
		if v := r.Header.Get(header); v != "" && strings.Contains(v, value) {
			return status, code
		}
		return 0, ""
	}
}

func rejectsQuery(name string) quirk {
	return func(r *http.Request) (int, string) {
		if r.URL.Query().Has(name) {
			return 400, "InvalidRequest"
		}
		return 0, ""
	}
}

func compositeOnly(r *http.Request) (int, string) {
	if r.Header.Get("X-Amz-Checksum-Type") != "" {
		r.Header.Set("X-Amz-Checksum-Type", "COMPOSITE")
		r.Header.Del("X-Amz-Checksum-Crc32c")
	}
	return 0, ""
}

func singleWriter(c *s3wire.Config) { c.SingleWriter = true }

func TestNegotiate(t *testing.T) {
	const strongest = "checksum=crc32c multipart=crc32c conditions=native"
	var requests atomic.Int64
	for name, c := range map[string]struct {
		quirk        quirk
		config       change
		mode, reject string
	}{
		"no quirk": {quirk: ignores(), mode: strongest},
		"transient errors": {mode: strongest, quirk: func(*http.Request) (int, string) {
			if requests.Add(1)%9 == 1 {
				return 500, "InternalError"
			}
			return 0, ""
		}},
		"CRC32C ignored":         {quirk: ignores("X-Amz-Checksum"), mode: "checksum=md5 multipart=md5"},
		"CRC32C rejected":        {quirk: rejects("X-Amz-Checksum-Crc32c", "", 501, "NotImplemented"), mode: "checksum=md5 multipart=md5"},
		"full object rejected":   {quirk: rejects("X-Amz-Checksum-Type", "FULL", 400, "InvalidRequest"), mode: "checksum=crc32c multipart=md5"},
		"composite only":         {quirk: compositeOnly, mode: "checksum=crc32c multipart=md5"},
		"unquoted ETags":         {quirk: rejects("If-Match", `"`, 412, "PreconditionFailed"), mode: "unquoted-etags"},
		"Accept-Encoding edited": {quirk: rejects("Authorization", "accept-encoding", 403, "SignatureDoesNotMatch"), mode: strongest},
		"no checksum":            {quirk: ignores("X-Amz-Checksum", "Content-Md5"), reject: "corrupted uploads must be rejected"},
		"no checksum, accepted":  {quirk: ignores("X-Amz-Checksum", "Content-Md5"), config: func(c *s3wire.Config) { c.Checksum = "md5" }, mode: "md5-unverified"},
		"conditions ignored":     {quirk: ignores("If-"), reject: "single_writer=true"},
		"If-Match ignored":       {quirk: ignores("If-Match"), reject: "single_writer=true"},
		"conditions rejected":    {quirk: rejects("If-None-Match", "", 501, "NotImplemented"), reject: "single_writer=true"},
		"single writer":          {quirk: rejects("If-None-Match", "", 501, "NotImplemented"), config: singleWriter, mode: "conditions=single-writer"},
		"no multipart":           {quirk: rejectsQuery("uploads"), reject: "need multipart uploads"},
		"no StartAfter":          {quirk: rejectsQuery("start-after"), reject: "ordered listings"},
		"directory bucket":       {quirk: ignores(), config: func(c *s3wire.Config) { c.Bucket = "logs--usw2-az1--x-s3" }, reject: "directory buckets"},
	} {
		t.Run(name, func(t *testing.T) {
			each(t, func(t on) {
				changes := []change{imitate(t, c.quirk), func(c *s3wire.Config) { c.SinglePut = s3wire.MaxConditional }}
				if c.config != nil {
					changes = append(changes, c.config)
				}
				checkVerdict(t, open(t, t.driver, t.bucket, changes...), c.mode, c.reject)
			})
		})
	}
}

func checkVerdict(t on, b remote.Bucket, mode, reject string) {
	b, err := s3wire.Negotiate(t.Context(), b)
	retrying := remote.WithRetry(b, remote.RetryOptions{Base: time.Millisecond})
	if err == nil {
		err = remote.SelfTest(t.Context(), retrying)
	}
	for o, err := range open(t, t.driver, t.bucket).List(t.Context(), remote.ListOptions{}) {
		t.Errorf("the probe left %q behind (%v)", o.Key, err)
	}
	if reject != "" {
		if tiers.KindOf(err) != tiers.InvalidConfig || !strings.Contains(err.Error(), reject) {
			t.Fatalf("error %v, want a rejection with %q", err, reject)
		}
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	if got := b.(*s3wire.Bucket).Mode(); !strings.Contains(got, mode) {
		t.Fatalf("mode %q, want %q", got, mode)
	}
	body := noise(1, s3wire.MaxConditional+1)
	mustPut(t, retrying, "multipart", body)
	wantContent(t, retrying, "multipart", body)
}
