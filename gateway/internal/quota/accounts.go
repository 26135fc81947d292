package quota

import (
	"hash/maphash"
	"maps"
	"math"
	"sync"
	"time"
)

const (
	// maxAccounts bounds the memory that clients can occupy by inventing client IDs, to about 10 MiB.
	maxAccounts = 100_000
	// sweepInterval is the least time between two searches for unused accounts.
	sweepInterval = 5 * time.Second
	// maxDelay is the longest throttle time that Kafka's protocol can express.
	maxDelay = math.MaxInt32 * time.Millisecond
	// maxRequestDelay is Kafka's bound for the request quota, whose measurements include pauses of the node.
	maxRequestDelay = time.Second
	// maxEarlierDebt bounds what a request must wait for besides its own bytes. The first Produce request of a
	// connection is always served, so short-lived producers could otherwise run up hours for the others.
	maxEarlierDebt = 2 * time.Minute
)

// burst returns the amount that an unused account holds.
func (l limit) burst() float64 {
	if l.kind.countsBytes() {
		return l.rate
	}
	return min(11*l.rate, math.MaxFloat64) // Kafka's default: 11 samples of one second
}

// account is a token bucket. A negative balance is debt.
type account struct {
	balance     float64 // at the time below
	at          time.Time
	rate, burst float64
}

func (a account) balanceAt(now time.Time) float64 {
	return min(a.burst, a.balance+a.rate*max(now.Sub(a.at).Seconds(), 0))
}

// delay returns the time until the debt is repaid, rounded up to Kafka's unit.
func (a account) delay() time.Duration {
	millis := math.Ceil(-a.balance/a.rate*1000 - 1e-6) // a rounding error is no debt
	return time.Duration(min(max(millis, 0), float64(maxDelay.Milliseconds()))) * time.Millisecond
}

// accounts holds the accounts that are in use. It is safe for concurrent use.
//
// A full account is the same as none, so removing it loses nothing. If there is still no room, new
// clients share one account for each quota. They are then limited more strictly, never less.
type accounts struct {
	seed maphash.Seed

	mu    sync.Mutex
	byKey map[uint64]account // by a hash, because a client ID can have 32 KiB
	swept time.Time
}

func newAccounts() *accounts {
	return &accounts{seed: maphash.MakeSeed(), byKey: map[uint64]account{}}
}

// charge takes an amount from an account and returns the delay. If strict, it takes nothing from an
// account in debt, and returns a delay only then.
func (as *accounts) charge(l limit, amount float64, strict bool, now time.Time) time.Duration {
	as.mu.Lock()
	defer as.mu.Unlock()
	key := as.keyOf(l, now)
	a, known := as.byKey[key]
	balance := l.burst()
	if known {
		balance = min(balance, a.balanceAt(now))
	}
	if l.kind.countsBytes() && amount > 0 {
		balance = max(balance, -l.rate*maxEarlierDebt.Seconds())
	}
	a = account{balance, now, l.rate, l.burst()}
	before := a.delay()
	if !strict || before == 0 {
		a.balance -= amount
	}
	if l.kind == Request { // the delay is bounded, so the debt must be too
		a.balance = max(a.balance, -a.burst)
	}
	if known || amount > 0 {
		as.byKey[key] = a
	}
	switch {
	case strict:
		return before
	case l.kind == Request:
		return min(a.delay(), maxRequestDelay)
	}
	return a.delay()
}

func (as *accounts) keyOf(l limit, now time.Time) uint64 {
	type name struct {
		kind   Kind
		entity Entity
		owner  Client
		shared bool
	}
	key := maphash.Comparable(as.seed, name{kind: l.kind, entity: l.entity, owner: l.owner})
	if _, known := as.byKey[key]; known {
		return key
	}
	if now.Sub(as.swept) >= sweepInterval {
		as.swept = now
		maps.DeleteFunc(as.byKey, func(_ uint64, a account) bool { return a.balanceAt(now) >= a.burst })
	}
	if len(as.byKey) < maxAccounts || !l.entity.DefaultUser && !l.entity.DefaultClientID {
		return key // an entity without a default has only one account
	}
	return maphash.Comparable(as.seed, name{kind: l.kind, entity: l.entity, shared: true})
}
