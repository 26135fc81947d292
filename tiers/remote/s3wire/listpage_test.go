package s3wire_test

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/tiers/remote"
)

// listings describes each kind of listing by two pages of one entry. read returns how many entries it has seen.
var listings = map[string]struct {
	root, first, next, second string
	read                      func(context.Context, remote.Bucket) (int, error)
}{
	"objects": {
		root:   "ListBucketResult",
		first:  "<Contents><Key>p/a</Key></Contents>",
		next:   "<NextContinuationToken>p/a</NextContinuationToken>",
		second: "<Contents><Key>p/b</Key></Contents>",
		read: func(ctx context.Context, b remote.Bucket) (n int, _ error) {
			for _, err := range b.List(ctx, remote.ListOptions{}) {
				if err != nil {
					return n, err
				}
				n++
			}
			return n, nil
		},
	},
	"uploads": {
		root:   "ListMultipartUploadsResult",
		first:  "<Upload><Key>p/a</Key><UploadId>1</UploadId></Upload>",
		next:   "<NextKeyMarker>p/a</NextKeyMarker>",
		second: "<Upload><Key>p/b</Key><UploadId>2</UploadId></Upload>",
		read:   func(ctx context.Context, b remote.Bucket) (int, error) { return b.AbortStale(ctx, 0) },
	},
}

const (
	declaration = `<?xml version="1.0" encoding="UTF-8"?>` + "\n"
	morePages   = "<IsTruncated>true</IsTruncated>"
	lastPage    = "<IsTruncated>false</IsTruncated>"
)

// paged serves a listing of two pages, in which ROOT stands for the root element.
func paged(root string, page func(second bool) string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			w.WriteHeader(http.StatusNoContent)
			return
		}
		q := r.URL.Query()
		second := slices.Contains([]string{q.Get("continuation-token"), q.Get("start-after"), q.Get("key-marker")}, "p/a")
		io.WriteString(w, strings.ReplaceAll(page(second), "ROOT", root))
	}
}

func TestPageThatIsNoListingIsRetried(t *testing.T) {
	bodies := map[string]string{
		"empty":                 "",
		"only a declaration":    declaration,
		"only white space":      " \n ",
		"text":                  "OK",
		"an error":              declaration + "<Error><Code>InternalError</Code></Error>",
		"a permanent error":     "<Error><Code>NoSuchKey</Code></Error>",
		"an error in a listing": "<ROOT>" + lastPage + "<Error><Code>InternalError</Code></Error></ROOT>",
		"an error after it":     "<ROOT></ROOT><Error><Code>InternalError</Code></Error>",
		"a web page":            "<html><body>Maintenance</body></html>",
		"another listing":       "<ListAllMyBucketsResult></ListAllMyBucketsResult>",
		"not closed":            "<ROOT>" + lastPage,
		"an empty flag":         "<ROOT><IsTruncated/></ROOT>",
		"an invalid flag":       "<ROOT><IsTruncated>maybe</IsTruncated></ROOT>",
	}
	for driver := range drivers {
		for kind, l := range listings {
			var good atomic.Int32 // pages before the two bad ones
			var bad atomic.Pointer[string]
			b := mocked(t, driver, paged(l.root, func(second bool) string {
				switch left := good.Add(-1); {
				case left == -1 || left == -2:
					return *bad.Load()
				case second:
					return "<ROOT>" + lastPage + l.second + "</ROOT>"
				}
				return "<ROOT>" + morePages + l.next + l.first + "</ROOT>"
			}))
			retrying := remote.WithRetry(b, remote.RetryOptions{Base: time.Nanosecond})
			for name, body := range bodies {
				bad.Store(&body)
				for page := range int32(2) {
					good.Store(page)
					if n, err := l.read(t.Context(), retrying); n != 2 || err != nil {
						t.Errorf("%s, page %d is %s: listed %d of 2 %s: %v", driver, page, name, n, kind, err)
					}
				}
			}
		}
	}
}

func TestListingWithoutIsTruncatedEndsWhereItsMarkersEnd(t *testing.T) {
	for driver := range drivers {
		for kind, l := range listings {
			b := mocked(t, driver, paged(l.root, func(second bool) string {
				if second {
					return declaration + "<ROOT>" + l.second + "</ROOT>\n<!-- end -->"
				}
				return declaration + `<ROOT xmlns="http://s3.amazonaws.com/doc/2006-03-01/">` + l.next + l.first + "</ROOT>"
			}))
			if n, err := l.read(t.Context(), b); n != 2 || err != nil {
				t.Errorf("%s lists %d of 2 %s: %v", driver, n, kind, err)
			}
		}
	}
}
