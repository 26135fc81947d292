package suspension

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/gateway/internal/format"
	"github.com/strandline-io/strandline/gateway/internal/topicconfig"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

// refreshInterval is how soon a node follows another node's change, or a raise of the format level.
const refreshInterval = 5 * time.Second

// Options holds the dependencies of a Service.
type Options struct {
	Node      tiers.NodeID
	Shared    bool                   // other nodes change the record too
	Documents control.DocumentWriter // Publish is not called before Run
	Format    *format.Gate
	Settings  *topicconfig.Table
	Origin    Origin // zero without a bucket
	// Uncompared, if set, is why the control database may be older than the bucket. It suspends every topic.
	Uncompared string
	// Apply reconfigures the partitions after a change. It is not called before Run.
	Apply func(context.Context) error
	// OnNewDefaults, if set, gets the recorded defaults before Open replaces them.
	OnNewDefaults func(ctx context.Context, earlier map[string]string, topics []control.Topic) error
	Log           hclog.Logger
}

// Service holds a node's view of the suspensions. A nil Service has none.
type Service struct {
	o      Options
	record atomic.Pointer[Record]

	turn    pause.Turn              // held during a reload; guards applied
	applied map[tiers.TopicID]Cause // what the partitions run with

	// These belong to Open, and then to Run.
	recorded    bool // the document has had this start's origin
	unpublished bool // the bucket may lack a change of this start
}

// Open checks the node's defaults against those from before a rebuild, and records them. It must
// precede the opening of partitions, and on a single node the first snapshot.
func Open(ctx context.Context, o Options, topics []control.Topic) (*Service, error) {
	s := &Service{o: o}
	old, err := s.read(ctx)
	if err == nil && o.OnNewDefaults != nil && !maps.Equal(old.Origin.Defaults, o.Origin.Defaults) {
		err = o.OnNewDefaults(ctx, old.Origin.Defaults, topics)
	}
	if err != nil {
		return nil, err
	}
	err = s.store(ctx, func(r *Record) {
		r.Start(o.Node, o.Settings, topics)
		for i := 0; o.Uncompared != "" && i < len(topics); i++ {
			r.Suspend(topics[i].ID, Cause{Reason: "the control database could not be compared with the bucket, " +
				"so the settings may be outdated: " + o.Uncompared})
		}
	})
	if err != nil {
		return nil, err
	}
	r, err := s.read(ctx)
	s.record.Store(&r)
	s.applied, s.unpublished = r.Suspended, s.unpublished && o.Shared
	if warning := s.Warning(topics); warning != "" {
		o.Log.Warn("automatic deletion is suspended", "details", warning)
	}
	return s, err
}

// store changes the record in the control database, and adds the origin if the format level allows it.
func (s *Service) store(ctx context.Context, edit func(*Record)) error {
	writer, allowed := s.o.Documents, s.o.Format.Level() >= format.RecordedDefaults
	writer.Publish = nil
	err := writer.Update(ctx, documentKind, "", func(body []byte) ([]byte, error) {
		r, err := decode(body)
		edit(&r)
		if allowed {
			r.Origin = s.o.Origin
		}
		next := r.encode()
		s.unpublished = s.unpublished || !bytes.Equal(body, next)
		return next, err
	})
	s.recorded = allowed && err == nil
	return err
}

func (s *Service) read(ctx context.Context) (Record, error) {
	d, err := s.o.Documents.Store.Document(ctx, documentKind, "")
	if err != nil {
		return Record{}, err
	}
	return decode(d.Body)
}

// Run gets the origin into the bucket, and follows the changes of other nodes.
func (s *Service) Run(ctx context.Context) {
	for {
		if err := s.refresh(ctx); err != nil { // the node reports outages of the database and the bucket
			s.o.Log.Debug("refreshing the suspended deletions failed and will be retried", "err", err)
		}
		if !pause.For(ctx, refreshInterval) {
			return
		}
	}
}

func (s *Service) refresh(ctx context.Context) error {
	if err := s.reload(ctx, false); err != nil {
		return err
	}
	if !s.recorded && s.o.Format.Level() >= format.RecordedDefaults {
		if err := s.store(ctx, func(*Record) {}); err != nil {
			return err
		}
	}
	if !s.unpublished {
		return nil
	}
	err := s.o.Documents.Publish(ctx)
	s.unpublished = err != nil
	return err
}

// reload applies the stored suspensions. Unless always is set, it reads them only if they can have changed.
func (s *Service) reload(ctx context.Context, always bool) error {
	if err := s.turn.Take(ctx); err != nil {
		return err
	}
	defer s.turn.Release()
	if !always && len(s.applied) == 0 && (!s.o.Shared || s.record.Load().Restored == nil) {
		return nil
	}
	r, err := s.read(ctx)
	if err != nil {
		return err
	}
	s.record.Store(&r)
	if maps.Equal(s.applied, r.Suspended) {
		return nil
	}
	if err := s.o.Apply(ctx); err != nil {
		return err
	}
	s.applied = r.Suspended
	return nil
}

// Reload applies the changes of other nodes now.
func (s *Service) Reload(ctx context.Context) error {
	if s == nil {
		return nil
	}
	return s.reload(ctx, true)
}

// Resume ends the suspension of topics. The other nodes of a cluster follow at Reload, or within refreshInterval.
func (s *Service) Resume(ctx context.Context, topics []control.Topic) error {
	if s == nil {
		return nil
	}
	err := s.o.Documents.Update(ctx, documentKind, "", func(body []byte) ([]byte, error) {
		r, err := decode(body)
		for _, t := range topics {
			r.resume(t.ID)
		}
		return r.encode(), err
	})
	if err != nil {
		return err
	}
	for _, t := range topics {
		s.o.Log.Info("automatic deletion resumed on request", "topic", t.Name)
	}
	return s.reload(ctx, true)
}

// Reason returns why a topic is suspended, or "".
func (s *Service) Reason(id tiers.TopicID) string {
	if s == nil {
		return ""
	}
	return s.record.Load().Suspended[id].String()
}

// Among returns those of the topics that are suspended.
func (s *Service) Among(topics []control.Topic) (suspended []control.Topic) {
	for _, t := range topics {
		if s.Reason(t.ID) != "" {
			suspended = append(suspended, t)
		}
	}
	return suspended
}

// Warning summarizes the suspensions of the topics. It is empty if there are none.
func (s *Service) Warning(topics []control.Topic) string {
	suspended := s.Among(topics)
	if len(suspended) == 0 {
		return ""
	}
	return fmt.Sprintf("retention and compaction are suspended for %s since a rebuild (%s: %s); "+
		"check the settings, then run `%s --all`",
		human.Count(len(suspended), "topic"), suspended[0].Name, s.Reason(suspended[0].ID), Command)
}
