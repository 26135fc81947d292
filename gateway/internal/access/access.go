// Package access decides what a caller may do, for both the Kafka protocol and the admin API, and
// writes the audit log. Kafka principals are checked against ACLs, HTTP callers against the scope
// of their bearer token. Each mechanism allows everything until it is enabled, and then denies by
// default.
//
// Decisions read immutable in-memory copies of the ACLs and tokens, so they never wait for I/O.
//
// A node that cannot reach the control database keeps its last known ACLs and its authenticated
// connections.
package access

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
)

// Anonymous is the principal of a caller that has not authenticated.
const Anonymous = "User:ANONYMOUS"

// AuditLogger is the name of the logger that receives audit events.
const AuditLogger = "audit"

const (
	// RefreshInterval is how often Run checks for changed ACLs and tokens.
	RefreshInterval = 500 * time.Millisecond
	refreshTimeout  = 10 * time.Second
)

// Caller identifies the origin of a request.
type Caller struct {
	Principal string // User:NAME or Token:NAME
	Peer      string // remote address with port
	Host      string // remote IP address, for ACLs
}

// Options configures an Authorizer.
type Options struct {
	ACLs         bool                     // enforce ACLs
	Documents    control.DocumentWriter   // stores the ACLs
	SuperUsers   []string                 // principals that bypass ACLs
	AllowIfNoACL bool                     // allow access to resources that no ACL covers
	TokenFile    string                   // static tokens
	Issued       func(token string) Grant // evaluates other tokens; without either, HTTP callers need none
	Log          hclog.Logger
}

// Authorizer makes access decisions. It is safe for concurrent use.
type Authorizer struct {
	o      Options
	audit  hclog.Logger
	acls   atomic.Pointer[index]
	tokens atomic.Pointer[tokens]
}

// AllowAll returns an Authorizer that enforces nothing but writes the audit log.
func AllowAll(log hclog.Logger) *Authorizer {
	return &Authorizer{audit: log.Named(AuditLogger)}
}

// Open returns an Authorizer with the current ACLs and tokens.
func Open(ctx context.Context, o Options) (*Authorizer, error) {
	a := &Authorizer{o: o, audit: o.Log.Named(AuditLogger)}
	for _, load := range a.sources() {
		if err := load(ctx); err != nil {
			return nil, err
		}
	}
	return a, nil
}

func (a *Authorizer) sources() map[string]func(context.Context) error {
	out := map[string]func(context.Context) error{}
	if a.ACLsEnabled() {
		out["acls"] = a.loadACLs
	}
	if a.o.TokenFile != "" {
		out["tokens"] = a.loadTokens
	}
	return out
}

// Run applies other nodes' ACL changes and edits of the token file until ctx ends.
func (a *Authorizer) Run(ctx context.Context) {
	var loops sync.WaitGroup
	for name, load := range a.sources() {
		loops.Go(func() { a.refreshLoop(ctx, name, load) })
	}
	loops.Wait()
}

func (a *Authorizer) refreshLoop(ctx context.Context, source string, load func(context.Context) error) {
	tick := time.NewTicker(RefreshInterval)
	defer tick.Stop()
	for failing := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		bounded, cancel := context.WithTimeout(ctx, refreshTimeout)
		err := load(bounded)
		cancel()
		switch {
		case err != nil && !failing && ctx.Err() == nil:
			a.o.Log.Error("access rules could not be refreshed; the previous rules stay in effect", "source", source, "err", err)
		case err == nil && failing:
			a.o.Log.Info("access rules refreshed after a failure", "source", source)
		}
		failing = err != nil
	}
}

// Audit logs an attempted administrative change. details are pairs of field names and values.
func (a *Authorizer) Audit(c Caller, action, object, result string, details ...any) {
	fields := []any{"principal", c.Principal, "peer", c.Peer, "action", action, "object", object, "result", result}
	a.audit.Info("administrative request", append(fields, details...)...)
}
