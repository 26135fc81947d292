// Package admin serves the HTTP admin API: health probes, metrics and /v1.
//
// The table in routes.go declares each operation's scope and body types, and is the source of the
// OpenAPI document. Handlers return errors, which become RFC 9457 problem responses. Package client
// defines the JSON types; their arrays are never null.
//
// Cross-site browser requests are rejected. On loopback without tokens, so are host names that
// could be used for DNS rebinding. The Server owns its listeners and the background tasks that
// requests start.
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
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/groups"
	"github.com/strandline-io/strandline/gateway/internal/access"
	"github.com/strandline-io/strandline/gateway/internal/erase"
	"github.com/strandline-io/strandline/gateway/internal/health"
	"github.com/strandline-io/strandline/gateway/internal/mesh"
	"github.com/strandline-io/strandline/gateway/internal/oauth"
	"github.com/strandline-io/strandline/gateway/internal/quota"
	"github.com/strandline-io/strandline/gateway/internal/schemaregistry"
	"github.com/strandline-io/strandline/gateway/internal/suspension"
	"github.com/strandline-io/strandline/gateway/internal/switching"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/gateway/internal/transactions"
	"github.com/strandline-io/strandline/gateway/internal/undo"
	"github.com/strandline-io/strandline/gateway/policies"
	"github.com/strandline-io/strandline/gateway/users"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Limits on each request and connection.
const (
	maxBody       = 1 << 20
	maxHeader     = 256 << 10 // fits a query with 64 KiB of policy settings, even if every byte is escaped
	headerTimeout = 5 * time.Second
	readTimeout   = 30 * time.Second
	writeTimeout  = 30 * time.Second
	idleTimeout   = 2 * time.Minute
)

// Options configures a Server.
type Options struct {
	Listen   string // host:port; port 0 selects a free port
	Broker   *broker.Broker
	Groups   *groups.Coordinator
	Users    *users.Directory
	Policies *policies.Catalog
	Gatherer prometheus.Gatherer
	Version  string
	Kafka    func() []string    // returns the advertised Kafka addresses; may be nil
	Bucket   string             // URL without secrets; empty without a bucket
	Config   []client.ConfigKey // the node's configuration, without secrets
	Gate     *remote.Gate       // nil without a bucket
	Prices   remote.Prices      // object store prices
	Pool     *partition.Pool    // runs the broker's jobs; nil with a custom scheduler
	Unready  func() string      // returns why the node is not ready, or ""; may be nil
	Warnings func() []string    // returns further warnings for /readyz; may be nil
	Log      hclog.Logger

	Erase        *erase.Service     // nil rejects erase requests
	Authorizer   *access.Authorizer // nil allows everything
	TLS          *tls.Config        // nil serves plain HTTP
	ProbesListen string             // optional host:port for probes and metrics, without TLS or tokens
	Profiles     bool               // serve Go's profiles

	Transactions *transactions.Coordinator // nil if the node has no transactions
	Switching    *switching.Service        // nil: a switch makes one attempt
	Tokens       *oauth.Verifier           // nil without an issuer
	Schemas      *schemaregistry.Client    // nil: only JSON is decoded
	Undo         *undo.Service             // nil: there is no trash
	Suspensions  *suspension.Service       // nil: no topic is suspended
	Quotas       *quota.Service            // nil limits nothing

	Observe      func(*health.Node)                    // adds the facts of further components, without I/O; may be nil
	TestDatabase func(context.Context) health.Database // nil unless the control database is a server
	Starts       func() string                         // returns the marks of the node's claim; may be nil

	// Bind opens a listener on host:port. Nil listens on TCP.
	Bind func(ctx context.Context, address string) (net.Listener, error)
}

// Server serves the admin API.
type Server struct {
	o            Options
	handler      http.Handler
	mesh         *mesh.Mesh // nil on a single node
	peers        peerMethods
	listener     net.Listener
	probes       net.Listener
	servers      []*http.Server
	started      startup
	database     atomic.Pointer[health.Database] // the result of the last test
	rules        topicconfig.RuleCache
	recordMemory *semaphore.Weighted // memory budget for records in requests and responses, in bytes
	bodies       *semaphore.Weighted // memory budget for partially received produce bodies, in bytes

	samplingBlocks, samplingMutexes atomic.Bool // that profile is being recorded

	life    context.Context // bounds background tasks; ends at Shutdown
	endLife context.CancelFunc
	tasks   sync.WaitGroup
}

// New returns a Server. Call Start to open its listeners.
func New(o Options) *Server {
	if o.Switching == nil && o.Broker != nil {
		o.Switching = switching.Direct(o.Broker)
	}
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	if o.Authorizer == nil {
		o.Authorizer = access.AllowAll(o.Log)
	}
	if o.Unready == nil {
		o.Unready = func() string { return "" }
	}
	if o.Warnings == nil {
		o.Warnings = func() []string { return nil }
	}
	if o.Kafka == nil {
		o.Kafka = func() []string { return nil }
	}
	if o.Bind == nil {
		o.Bind = func(ctx context.Context, address string) (net.Listener, error) {
			return new(net.ListenConfig).Listen(ctx, "tcp", address)
		}
	}
	s := &Server{o: o, recordMemory: semaphore.NewWeighted(recordBudget), bodies: semaphore.NewWeighted(bodyBudget)}
	s.life, s.endLife = context.WithCancel(context.Background())
	if o.Broker != nil {
		s.mesh = o.Broker.Mesh()
	}
	s.registerMethods()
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
	s.watchConditions()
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

// Addr returns the listener's address. It is valid after Start.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Handler returns the API's HTTP handler.
func (s *Server) Handler() http.Handler { return s.handler }

// Shutdown cancels background tasks, closes the listeners and waits for requests. It interrupts
// those that remain when ctx ends.
func (s *Server) Shutdown(ctx context.Context) error {
	s.endLife()
	var errs []error
	for _, server := range slices.Backward(s.servers) {
		if err := server.Shutdown(ctx); err != nil {
			errs = append(errs, fmt.Errorf("shutdown interrupted admin API requests that were still running: %w", err), server.Close())
		}
	}
	s.tasks.Wait()
	return errors.Join(errs...)
}
