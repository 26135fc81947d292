package s3wire

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers/remote"
)

// The bodies pass at 1 KiB/s, within a timeout of 10 s. Only the small ones keep that timeout.
func TestSlowBodiesOutlastTheirTimeouts(t *testing.T) {
	for _, size := range []int64{largeBody / 2, 2 * largeBody} {
		for _, direction := range []string{"upload", "download", "download of unknown length"} {
			bubble.Test(t, func(t *testing.T) {
				ctx, cancel := remote.WithPatience(t.Context(), 10*time.Second, errors.New("timed out"))
				defer cancel()
				w, transport := newWatch(func(error) {}), NewTransport(HTTP{Stall: time.Minute})
				defer w.stop()
				content := io.NopCloser(bytes.NewReader(make([]byte, size)))
				var body io.Reader
				switch resp := (&http.Response{Body: content, ContentLength: size}); direction {
				case "upload":
					out := newOutgoing(ctx, content, nil, w, transport)
					out.size, body = size, out
				case "download of unknown length":
					resp.ContentLength = -1
					fallthrough
				default:
					body = newIncoming(ctx, resp, func(error) {}, &flight{}, w, transport)
				}
				for left := size; left > 0 && ctx.Err() == nil; left -= 1 << 10 {
					time.Sleep(time.Second)
					_, _ = body.Read(make([]byte, 1<<10))
				}
				if want := size > largeBody || direction == "download of unknown length"; (ctx.Err() == nil) != want {
					t.Errorf("%s of %d bytes: %v", direction, size, ctx.Err())
				}
			})
		}
	}
}
