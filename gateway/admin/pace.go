package admin

// The timeouts of a body apply to each of its steps, so that a large one can take any time while it makes progress.

import (
	"io"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"
)

// paceStep is the number of bytes that must pass within readTimeout or writeTimeout.
const paceStep = 64 << 10

// pacedBody is the body of a request. The server's ReadTimeout covers its first step.
type pacedBody struct {
	io.ReadCloser
	left int // of the current step

	// A forwarded body can still be read after its handler has returned, which ends the use of the connection.
	mu         sync.Mutex
	connection *http.ResponseController // nil after that
}

// paceBody returns r with a pacedBody. The handler calls end before it returns.
func paceBody(w http.ResponseWriter, r *http.Request) (_ *http.Request, end func()) {
	b := &pacedBody{ReadCloser: r.Body, left: paceStep, connection: http.NewResponseController(w)}
	r = r.WithContext(r.Context()) // the server still needs the original body
	r.Body = b
	return r, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.connection = nil
	}
}

func (b *pacedBody) Read(p []byte) (int, error) {
	if b.left <= 0 {
		b.beginStep()
	}
	n, err := b.ReadCloser.Read(p)
	b.left -= n
	if err != nil { // the expiry of a later deadline would cancel the request
		b.left = math.MaxInt
	}
	return n, err
}

func (b *pacedBody) beginStep() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left = paceStep
	if b.connection != nil {
		_ = b.connection.SetReadDeadline(time.Now().Add(readTimeout)) // fails only for a test's recorder
	}
}

// pacedWriter writes the body of a response.
type pacedWriter struct{ w http.ResponseWriter }

// beginResponse writes the status, and returns the writer of the body.
func beginResponse(w http.ResponseWriter, status int) io.Writer {
	out := pacedWriter{w}
	out.beginStep()
	w.WriteHeader(status)
	return out
}

func (p pacedWriter) beginStep() {
	_ = http.NewResponseController(p.w).SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only for a test's recorder
}

func (p pacedWriter) Write(b []byte) (written int, _ error) {
	for step := range slices.Chunk(b, paceStep) {
		p.beginStep()
		n, err := p.w.Write(step)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
