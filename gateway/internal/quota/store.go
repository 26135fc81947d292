package quota

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/tiers"
)

const (
	documentKind   = "quotas" // its key is empty
	documentFormat = 1

	refreshInterval = time.Second
	loadTimeout     = 10 * time.Second
)

type document struct {
	Format int     `json:"format"`
	Quotas []Quota `json:"quotas"`
}

func decode(body []byte) (table, error) {
	t := table{}
	if len(body) == 0 {
		return t, nil
	}
	var d document
	err := json.Unmarshal(body, &d)
	if err == nil && d.Format != documentFormat {
		err = fmt.Errorf("the stored quotas have format %d, which requires a newer release", d.Format)
	}
	for _, q := range d.Quotas {
		c := Change{q.Entity, map[Kind]*float64{}}
		for kind, limit := range q.Limits {
			c.Limits[kind] = &limit
		}
		err = cmp.Or(err, c.Valid())
		t.apply(c)
	}
	if err != nil {
		return nil, tiers.E(tiers.StorageFailed, "read quotas", "control database", "%w", err)
	}
	return t, nil
}

func encode(t table) ([]byte, error) {
	if len(t) == 0 {
		return nil, nil
	}
	return json.Marshal(document{documentFormat, t.list()})
}

// version is an immutable copy of the stored quotas.
type version struct {
	table    table
	store    int64         // DocumentVersion before the quotas were read
	document int64         // version of the quotas' document
	replaced chan struct{} // closed when the document changes
}

// load brings the copy up to date. A slow call never overwrites the result of a later one.
func (s *Service) load(ctx context.Context) error {
	for {
		old := s.current.Load()
		store, err := s.o.Documents.Store.DocumentVersion(ctx)
		if err != nil || old != nil && old.store == store {
			return err
		}
		d, err := s.o.Documents.Store.Document(ctx, documentKind, "")
		if err != nil {
			return err
		}
		next := &version{store: store, document: d.Version, replaced: make(chan struct{})}
		if old != nil && old.document == d.Version {
			next.table, next.replaced = old.table, old.replaced
		} else if next.table, err = decode(d.Body); err != nil {
			return err
		}
		if !s.current.CompareAndSwap(old, next) {
			continue
		}
		if old != nil && old.replaced != next.replaced {
			close(old.replaced)
			s.mu.Lock()
			clear(s.logged)
			s.mu.Unlock()
		}
		return nil
	}
}

func (s *Service) reload(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	return s.load(ctx)
}

// Run applies the changes that other nodes make, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	tick := time.NewTicker(refreshInterval)
	defer tick.Stop()
	for failing := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		err := s.reload(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			s.o.Log.Warn("quotas could not be refreshed; the previous quotas stay in effect", "err", err)
		}
		failing = err != nil
	}
}

// List returns the stored quotas, in the order of their precedence.
func (s *Service) List(ctx context.Context) ([]Quota, error) {
	if s == nil {
		return nil, nil
	}
	if err := s.load(ctx); err != nil {
		return nil, err
	}
	return s.current.Load().table.list(), nil
}

// Alter applies all changes or none. It returns nil once they are in the bucket and in effect on this
// node. Setting a limit raises the format level, unless checkOnly is set.
func (s *Service) Alter(ctx context.Context, checkOnly bool, changes ...Change) error {
	for _, c := range changes {
		if err := c.Valid(); err != nil {
			return err
		}
	}
	if s == nil {
		return invalid("the configured control database store does not support quotas")
	}
	level := format.Base
	if slices.ContainsFunc(changes, Change.setsLimit) {
		level = format.Quotas
	}
	if checkOnly {
		return s.o.Format.Check(level)
	}
	if err := s.o.Format.Require(ctx, level); err != nil {
		return err
	}
	err := s.o.Documents.Update(ctx, documentKind, "", func(body []byte) ([]byte, error) {
		t, err := decode(body)
		if err != nil {
			return nil, err
		}
		for _, c := range changes {
			t.apply(c)
		}
		if len(t) > maxEntities {
			return nil, invalid("at most %d entities can have quotas: use a default for the others", maxEntities)
		}
		return encode(t)
	})
	// A failed update may have been applied, also if its caller has left.
	return cmp.Or(err, s.reload(context.WithoutCancel(ctx)))
}
