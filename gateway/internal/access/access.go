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
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/reload"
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
	tokens *reload.Files[tokens] // nil without a token file
}

// AllowAll returns an Authorizer that enforces nothing but writes the audit log.
func AllowAll(log hclog.Logger) *Authorizer {
	return &Authorizer{audit: log.Named(AuditLogger)}
}

// Open returns an Authorizer with the current ACLs and tokens.
func Open(ctx context.Context, o Options) (_ *Authorizer, err error) {
	a := &Authorizer{o: o, audit: o.Log.Named(AuditLogger)}
	if o.TokenFile != "" {
		if a.tokens, err = a.loadTokens(); err != nil {
			return nil, tiers.E(tiers.InvalidConfig, "read admin.token_file", o.TokenFile, "%w", err)
		}
	}
	if a.ACLsEnabled() {
		if err := a.loadACLs(ctx); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// Run applies other nodes' ACL changes and edits of the token file until ctx ends.
func (a *Authorizer) Run(ctx context.Context) {
	var loops sync.WaitGroup
	if a.ACLsEnabled() {
		loops.Go(func() { a.refreshACLs(ctx) })
	}
	a.Files().Run(ctx)
	loops.Wait()
}

func (a *Authorizer) refreshACLs(ctx context.Context) {
	tick := time.NewTicker(RefreshInterval)
	defer tick.Stop()
	for failing := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		bounded, cancel := context.WithTimeout(ctx, refreshTimeout)
		err := a.loadACLs(bounded)
		cancel()
		switch {
		case err != nil && !failing && ctx.Err() == nil:
			a.o.Log.Error("ACLs could not be refreshed; the previous ones stay in effect", "err", err)
		case err == nil && failing:
			a.o.Log.Info("ACLs refreshed after a failure")
		}
		failing = err != nil
	}
}

// Audit logs an attempted administrative change. details are pairs of field names and values.
func (a *Authorizer) Audit(c Caller, action, object, result string, details ...any) {
	fields := []any{"principal", c.Principal, "peer", c.Peer, "action", action, "object", object, "result", result}
	a.audit.Info("administrative request", append(fields, details...)...)
}
