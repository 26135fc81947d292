package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	databaseRetry    = time.Second
	databaseLogEvery = 30 * time.Second
)

// awaitDatabase repeats a startup step while the control database is unavailable. Other errors, such
// as a wrong password, end the start at once.
func (n *Node) awaitDatabase(try step) step {
	return func(ctx context.Context) error {
		var logged time.Time
		for {
			err := try(ctx)
			if tiers.KindOf(err) != tiers.TimedOut || ctx.Err() != nil {
				return err
			}
			if logged.IsZero() {
				defer n.serveWaiting(ctx)()
			}
			if time.Since(logged) >= databaseLogEvery {
				n.d.Log.Warn("waiting for the control database", "err", err)
				logged = time.Now()
			}
			if !pause.For(ctx, databaseRetry) {
				return err
			}
		}
	}
}

// serveWaiting answers the health probes until stop is called, so that a supervisor does not restart
// the node. An admin listener with TLS stays closed.
func (n *Node) serveWaiting(ctx context.Context) (stop func()) {
	address, bind := n.c.Admin.ProbesListen, n.d.Bind
	if address == "" && n.c.Admin.CertFile == "" {
		address = n.c.Admin.Listen
	}
	if address == "" {
		return func() {}
	}
	if bind == nil {
		bind = func(ctx context.Context, address string) (net.Listener, error) {
			return new(net.ListenConfig).Listen(ctx, "tcp", address)
		}
	}
	ln, err := bind(ctx, address)
	if err != nil {
		return func() {} // the admin server reports it later
	}
	server := &http.Server{Handler: http.HandlerFunc(answerWaiting), ReadHeaderTimeout: 10 * time.Second}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := server.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			n.d.Log.Warn("failed to serve health probes", "err", err)
		}
	}()
	return func() {
		_ = server.Close() // only a probe can be interrupted
		<-done
	}
}

func answerWaiting(w http.ResponseWriter, r *http.Request) {
	h := client.Health{Status: "ok", Reasons: []string{}, Warnings: []string{}}
	w.Header().Set("Content-Type", "application/json")
	if r.URL.Path != "/livez" {
		h.Status, h.Reasons = "unavailable", []string{"the node is waiting for the control database: see its log"}
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(h) // fails only if the client has disconnected
}
