package s3wire_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"testing"

	"github.com/strandline-io/strandline/testenv/s3srv"
	"github.com/strandline-io/strandline/tiers/remote"
)

func TestListingsReportTheStorageClass(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult><Contents><Key>p/a</Key><Size>1</Size>"+
			"<StorageClass>DEEP_ARCHIVE</StorageClass></Contents></ListBucketResult>")
	}))
	defer server.Close()
	for driver := range drivers {
		b := open(t, driver, s3srv.Bucket{Name: "bucket", Endpoint: server.URL, AccessKey: "a", SecretKey: "s"})
		archived := false
		for o, err := range b.List(t.Context(), remote.ListOptions{}) {
			archived = err == nil && remote.Archived(o.StorageClass)
		}
		if !archived {
			t.Errorf("%s does not list the object as archived", driver)
		}
	}
}

func TestStatReportsTheArchiveTier(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "1")
		w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
		w.Header().Set("X-Amz-Storage-Class", "INTELLIGENT_TIERING")
		if tier := path.Base(r.URL.Path); tier != "instant" {
			w.Header().Set("X-Amz-Archive-Status", tier)
		}
	}))
	defer server.Close()
	for driver := range drivers {
		b := open(t, driver, s3srv.Bucket{Name: "bucket", Endpoint: server.URL, AccessKey: "a", SecretKey: "s"})
		for key, want := range map[string]bool{"instant": false, "ARCHIVE_ACCESS": true, "DEEP_ARCHIVE_ACCESS": true} {
			if o, err := b.Stat(t.Context(), key); err != nil || remote.Archived(o.StorageClass) != want {
				t.Errorf("%s: %+v, %v", driver, o, err)
			}
		}
	}
}
