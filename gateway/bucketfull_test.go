package gateway

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
)

func TestFullBucketIsNoConfigurationError(t *testing.T) {
	for code, status := range map[string]int{
		"XMinioAdminBucketQuotaExceeded": http.StatusBadRequest,
		"XMinioStorageFull":              http.StatusInsufficientStorage,
		"QuotaExceeded":                  http.StatusForbidden,
	} {
		store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			w.WriteHeader(status)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
		}))
		defer store.Close()
		t.Setenv("AWS_ACCESS_KEY_ID", "dummy")
		t.Setenv("AWS_SECRET_ACCESS_KEY", "dummy")
		c := testConfig(t)
		c.Bucket = "s3://full?region=us-east-1&endpoint=" + store.URL
		b, err := OpenBucket(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		_, err = negotiate(t.Context(), "start", b, hclog.NewNullLogger())
		if tiers.KindOf(err) != tiers.RemoteUnavailable || !strings.Contains(err.Error(), "the bucket is full") {
			t.Errorf("%s: %v", code, err)
		}
	}
}
