package quota

import (
	"cmp"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/internal/format"
)

// Options configures a Service.
type Options struct {
	Documents  control.DocumentWriter
	Format     *format.Gate
	Log        hclog.Logger
	Registerer prometheus.Registerer // may be nil
}

// Service stores quotas and accounts for their use. It is safe for concurrent use. A nil Service has no
// quotas and cannot store any.
type Service struct {
	o        Options
	current  atomic.Pointer[version]
	accounts *accounts

	throttled, delayed *prometheus.CounterVec

	mu     sync.Mutex
	logged map[Entity]time.Time // when the throttling of each entity was last logged
}

// logInterval is the least time between two log lines about one entity.
const logInterval = time.Minute

// Open returns a Service with the stored quotas.
func Open(ctx context.Context, o Options) (*Service, error) {
	s := &Service{
		o: o, accounts: newAccounts(), logged: map[Entity]time.Time{},
		throttled: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "strandline_quota_throttled_requests_total", Help: "Requests that exceeded a client quota.",
		}, []string{"quota"}),
		delayed: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "strandline_quota_throttle_seconds_total", Help: "Total throttle time imposed by client quotas.",
		}, []string{"quota"}),
	}
	s.o.Log = cmp.Or(o.Log, hclog.NewNullLogger())
	for _, kind := range Kinds() {
		s.throttled.WithLabelValues(string(kind))
		s.delayed.WithLabelValues(string(kind))
	}
	if o.Registerer != nil {
		o.Registerer.MustRegister(s.throttled, s.delayed)
	}
	return s, s.load(ctx)
}

// Active reports whether any quota exists.
func (s *Service) Active() bool { return s != nil && len(s.current.Load().table) > 0 }

func (s *Service) find(c Client, kind Kind) (limit, bool) {
	if !s.Active() {
		return limit{}, false
	}
	return s.current.Load().table.find(c, kind)
}

// Limits reports whether a quota of this kind applies to c.
func (s *Service) Limits(c Client, kind Kind) bool {
	_, ok := s.find(c, kind)
	return ok
}

// ReadSize returns the most bytes that one read should return to c. It is a quarter of a second's worth,
// which keeps the delays short when several clients share a quota.
func (s *Service) ReadSize(c Client, kind Kind) int {
	l, ok := s.find(c, kind)
	if !ok {
		return math.MaxInt32
	}
	return int(min(max(l.rate/4, 1), math.MaxInt32))
}

// Debt returns the time until c is within its quota again.
func (s *Service) Debt(c Client, kind Kind) time.Duration {
	l, ok := s.find(c, kind)
	if !ok {
		return 0
	}
	return s.accounts.charge(l, 0, false, time.Now())
}

// Charge records an amount that c has used, and returns how long c must wait.
func (s *Service) Charge(c Client, kind Kind, amount float64) time.Duration {
	return s.charge(c, kind, amount, false)
}

// Admit records an amount and returns 0, unless c is in debt. It then records nothing, and returns how
// long c must wait. An amount above the burst is therefore admitted too (KIP-599).
func (s *Service) Admit(c Client, kind Kind, amount float64) time.Duration {
	return s.charge(c, kind, amount, true)
}

func (s *Service) charge(c Client, kind Kind, amount float64, strict bool) time.Duration {
	l, ok := s.find(c, kind)
	if !ok {
		return 0
	}
	now := time.Now()
	delay := s.accounts.charge(l, amount, strict, now)
	if delay == 0 {
		return 0
	}
	s.throttled.WithLabelValues(string(kind)).Inc()
	s.delayed.WithLabelValues(string(kind)).Add(delay.Seconds())
	if s.mayLog(l.entity, now) {
		s.o.Log.Info("client throttled by a quota", "user", c.User, "client_id", c.ID[:min(len(c.ID), maxNameBytes)],
			"quota", string(kind), "limit", l.rate, "entity", l.entity.String(), "delay", delay.String())
	}
	return delay
}

func (s *Service) mayLog(e Entity, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.logged[e]) < logInterval {
		return false
	}
	s.logged[e] = now
	return true
}

// Changed returns a channel that is closed at the next change of a quota. A delay should end then, so
// that raising a quota takes effect at once.
func (s *Service) Changed() <-chan struct{} {
	if s == nil {
		return nil
	}
	return s.current.Load().replaced
}
