package s3wire_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/testenv/s3srv"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/s3wire"
)

// mocked opens a bucket on a store that h implements.
func mocked(t *testing.T, driver string, h http.HandlerFunc) remote.Bucket {
	t.Helper()
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return open(t, driver, s3srv.Bucket{Name: "bucket", Endpoint: server.URL, AccessKey: "a", SecretKey: "s"})
}

func TestErrorKeepsItsCodeIfItsBodyComesLate(t *testing.T) {
	for driver := range drivers {
		b := mocked(t, driver, func(w http.ResponseWriter, r *http.Request) {
			control := http.NewResponseController(w)
			control.EnableFullDuplex()
			r.Body.Read(make([]byte, 1))
			w.WriteHeader(http.StatusBadRequest)
			control.Flush()
			io.Copy(io.Discard, r.Body)
			io.WriteString(w, "<Error><Code>RequestTimeout</Code></Error>")
		})
		_, err := b.Put(t.Context(), "k", remote.BytesBody(make([]byte, 8<<20)), remote.PutOptions{})
		if err == nil || !strings.Contains(err.Error(), "400 RequestTimeout") {
			t.Errorf("%s: %v", driver, err)
		}
	}
}

func TestBadRequestWithoutItsBodyIsALostResponse(t *testing.T) {
	for driver := range drivers {
		b := mocked(t, driver, func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Length", "100")
			w.WriteHeader(http.StatusBadRequest)
		})
		_, err := b.Put(t.Context(), "k", remote.BytesBody([]byte("x")), remote.PutOptions{})
		wantErr(t, err, remote.ErrUnavailable, remote.ErrUnknownOutcome)
	}
}

func TestQuotaOfGarageIsAFullBucket(t *testing.T) {
	for driver := range drivers {
		b := mocked(t, driver, func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			respond(w, http.StatusForbidden, "AccessDenied", "Forbidden: Bucket size quota is reached")
		})
		_, err := b.Put(t.Context(), "k", remote.BytesBody([]byte("x")), remote.PutOptions{})
		wantErr(t, err, remote.ErrFull)
		if strings.Contains(err.Error(), "credentials") {
			t.Errorf("%s: %v", driver, err)
		}
	}
}

func TestBareNotFoundMeansNoLifecycleRulesIfTheBucketExists(t *testing.T) {
	for driver := range drivers {
		for _, exists := range []bool{true, false} {
			s, err := settingsOf(t, driver, func(w http.ResponseWriter, r *http.Request) {
				if exists && r.URL.Query().Has("versioning") {
					io.WriteString(w, "<VersioningConfiguration/>")
					return
				}
				w.WriteHeader(http.StatusNotFound)
			})
			if err != nil || (s.Unread["lifecycle"] == nil) != exists {
				t.Errorf("%s, the bucket exists: %t: %+v, %v", driver, exists, s, err)
			}
		}
	}
}

func TestStoreThatIsStartingIsNotReady(t *testing.T) {
	for driver := range drivers {
		s, _ := settingsOf(t, driver, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusServiceUnavailable)
			io.WriteString(w, "<Error><Code>XMinioServerNotInitialized</Code></Error>")
		})
		if err := s.Unread["versioning"]; !errors.Is(err, s3wire.ErrNotReady) || !errors.Is(err, remote.ErrUnavailable) {
			t.Errorf("%s: %v", driver, err)
		}
	}
}
