// Package admin is the HTTP interface for operators: health, metrics and /v1.
// Handlers return errors; one table maps their kinds to statuses (problem.go),
// and every answer that is not a success is a problem of RFC 9457. The JSON is
// defined in gateway/admin/client. Arrays in it are never null (report 141).
//
// The interface has no authentication: it listens on loopback unless the
// operator allows more. It refuses requests that a browser makes for another
// site, and host names that a site could point at this machine.
//
// The Server owns its listener and the copies that it started in the background.
package admin

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/policies"
	"github.com/strandline-io/strandline/gateway/users"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Limits of what a peer can make the server do.
const (
	maxBody       = 1 << 20
	maxHeader     = 64 << 10
	headerTimeout = 5 * time.Second
	readTimeout   = 30 * time.Second
	writeTimeout  = 30 * time.Second
	idleTimeout   = 2 * time.Minute
)

// Options is what a server is handed.
type Options struct {
	Listen   string // host:port; port 0 takes a free one
	Broker   *broker.Broker
	Groups   *groups.Coordinator
	Users    *users.Directory
	Policies *policies.Catalog
	Gatherer prometheus.Gatherer
	Version  string
	Kafka    func() []string    // addresses that Kafka clients are told; nil: none
	Bucket   string             // without secrets; empty: none
	Config   []client.ConfigKey // without secrets
	Gate     *remote.Gate       // of the bucket; nil: there is none
	Prices   remote.Prices      // of the bucket
	Pool     *partition.Pool    // of the broker's jobs; nil: somebody else's
	Unready  func() string      // why the node does not serve, empty: it does; nil: it always does
	Log      hclog.Logger

	Authorizer   *access.Authorizer // nil allows everything
	TLS          *tls.Config        // nil serves plain HTTP
	ProbesListen string             // optional host:port for probes and metrics, without TLS or tokens

	// Bind opens the listener on an address, host:port. Nil: a port of this machine.
	Bind func(ctx context.Context, address string) (net.Listener, error)
}

// Server serves the interface.
type Server struct {
	o        Options
	handler  http.Handler
	listener net.Listener
	probes   net.Listener
	servers  []*http.Server
	started  startup
	room     *semaphore.Weighted // of records on their way in and out, in bytes
	bodies   *semaphore.Weighted // of requests with records that are here in part, in bytes

	life    context.Context // of copies in the background
	endLife context.CancelFunc
	tasks   sync.WaitGroup
}

// New returns a server; Start has it listen.
func New(o Options) *Server {
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	if o.Authorizer == nil {
		o.Authorizer = access.AllowAll(o.Log)
	}
	if o.Unready == nil {
		o.Unready = func() string { return "" }
	}
	if o.Kafka == nil {
		o.Kafka = func() []string { return nil }
	}
	if o.Bind == nil {
		o.Bind = func(ctx context.Context, address string) (net.Listener, error) {
			return new(net.ListenConfig).Listen(ctx, "tcp", address)
		}
	}
	s := &Server{o: o, room: semaphore.NewWeighted(roomForRecords), bodies: semaphore.NewWeighted(roomForBodies)}
	s.life, s.endLife = context.WithCancel(context.Background())
	s.handler = s.apiHandler()
	return s
}

// Start opens the listeners and serves until Shutdown.
func (s *Server) Start(ctx context.Context) error {
	const remedy = "%w (change %s, or stop the process that uses the port)"
	ln, err := s.o.Bind(ctx, s.o.Listen)
	if err != nil {
		return tiers.E(tiers.Other, "open admin listener", s.o.Listen, remedy, err, "admin.listen")
	}
	if s.o.ProbesListen != "" {
		if s.probes, err = s.o.Bind(ctx, s.o.ProbesListen); err != nil {
			return errors.Join(tiers.E(tiers.Other, "open probes listener", s.o.ProbesListen, remedy, err, "admin.probes_listen"), ln.Close())
		}
		s.serveOn(s.probes, s.probesHandler())
		s.o.Log.Info("serving probes and metrics", "address", s.ProbesAddr())
	}
	if s.o.TLS != nil {
		ln = tls.NewListener(ln, s.o.TLS)
	}
	s.listener = ln
	s.serveOn(ln, s.handler)
	return nil
}

func (s *Server) serveOn(ln net.Listener, h http.Handler) {
	server := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       readTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeader,
		ErrorLog:          s.o.Log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
	}
	s.servers = append(s.servers, server)
	s.tasks.Go(func() {
		if err := server.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			s.o.Log.Error("HTTP listener failed", "address", ln.Addr().String(), "err", err)
		}
	})
}

// ProbesAddr returns the address of the probes listener, or "" if there is none.
func (s *Server) ProbesAddr() string {
	if s.probes == nil {
		return ""
	}
	return s.probes.Addr().String()
}

// Addr is the address that is listened on, once Start has returned.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Handler is the interface without a listener.
func (s *Server) Handler() http.Handler { return s.handler }

// Shutdown stops accepting, lets requests finish until ctx ends and cuts off the
// others. Copies in the background end.
func (s *Server) Shutdown(ctx context.Context) error {
	s.endLife()
	var errs []error
	for _, server := range slices.Backward(s.servers) {
		if err := server.Shutdown(ctx); err != nil {
			errs = append(errs, fmt.Errorf("admin API requests were interrupted: %w", err), server.Close())
		}
	}
	s.tasks.Wait()
	return errors.Join(errs...)
}
