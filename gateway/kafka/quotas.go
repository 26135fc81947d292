package kafka

import (
	"errors"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/quota"
)

// A request that exceeds a quota is answered at once with a throttle time, and its connection is then
// muted for that long (KIP-219). The reader charges for Produce requests and waits itself, so that a
// muted producer holds no request memory. The handler charges for everything else.

const (
	codeThrottled int16 = 89

	// baseRequestTime stands for the reading and writing of a request, which are not measured.
	baseRequestTime = 50 * time.Microsecond
	// maxRequestTime bounds the charge for one request. One that takes longer was waiting for I/O.
	maxRequestTime = 100 * time.Millisecond
)

var errMutationQuota = errors.New("the quota controller_mutation_rate is exceeded; retry after the throttle time")

// usage accounts for one request. The zero value belongs to a request without quotas.
type usage struct {
	quotas  *quota.Service
	client  quota.Client
	began   time.Time
	stopped time.Time // from when the request only waits for others; zero until then
	until   time.Time // end of the throttle time
}

// usageOf starts to account for a request. Other nodes and logins are exempt.
func (c *conn) usageOf(f frame) usage {
	if !c.srv.quotas.Active() || c.half != c.srv.clients || !c.greeted ||
		f.key == keySASLHandshake || f.key == keySASLAuthenticate {
		return usage{}
	}
	client := quota.ClientOf(c.caller.Principal, clientID(f.body))
	return usage{quotas: c.srv.quotas, client: client, began: time.Now(), until: f.throttledUntil}
}

func (u *usage) throttle(delay time.Duration) {
	if delay <= 0 {
		return
	}
	if until := time.Now().Add(delay); until.After(u.until) {
		u.until = until
	}
}

// charge records an amount.
func (u *usage) charge(kind quota.Kind, amount float64) {
	u.throttle(u.quotas.Charge(u.client, kind, amount))
}

// stopClock excludes the rest of the request from its request time.
func (u *usage) stopClock() {
	if u.quotas != nil && u.stopped.IsZero() {
		u.stopped = time.Now()
	}
}

// computes reports whether the handler of an API mostly computes. The others mostly wait for a
// coordinator or the control database, which Kafka does not count as request time either.
func computes(key int16) bool {
	const listOffsets, metadata, describeConfigs, describeTopicPartitions = 2, 3, 32, 75
	switch key {
	case keyProduce, keyFetch, listOffsets, metadata, describeConfigs, describeTopicPartitions:
		return true
	}
	return false
}

func (u *usage) chargeRequestTime() {
	if u.quotas == nil {
		return
	}
	u.stopClock()
	took := min(baseRequestTime+u.stopped.Sub(u.began), maxRequestTime)
	u.charge(quota.Request, 100*took.Seconds())
}

// chargeProduce returns the end of the throttle time that a frame's bytes cause. The reader calls it.
func (c *conn) chargeProduce(f frame) time.Time {
	if f.key != keyProduce {
		return time.Time{}
	}
	const header = 8
	u := c.usageOf(f)
	u.charge(quota.Produce, float64(header+len(f.body)))
	return u.until
}

// throttleTime returns the rest of the throttle time, rounded up to Kafka's unit.
func (f frame) throttleTime() time.Duration {
	if f.throttledUntil.IsZero() {
		return 0
	}
	return (time.Until(f.throttledUntil) + time.Millisecond - 1).Truncate(time.Millisecond)
}

// mute waits for the end of a throttle time, or for a change of the quotas. A muted reader cannot notice
// a disconnect, so the wait is no longer than the idle timeout.
func (c *conn) mute(until time.Time) {
	if until.IsZero() {
		return
	}
	if by := c.unmuteBy.Load(); by != nil && by.Before(until) {
		until = *by
	}
	t := time.NewTimer(min(time.Until(until), c.srv.lim.IdleTimeout))
	defer t.Stop()
	select {
	case <-t.C:
	case <-c.srv.quotas.Changed():
	case <-c.done:
	case <-c.gone.Done():
	case <-c.half.draining.Done():
	}
}

// limitMutes ends every mute just before the session does. The client's reauthentication may be queued after
// requests that it sent in time, and reading those too late would close the connection. The debt remains.
func (c *conn) limitMutes(sessionEnd time.Time) {
	if !sessionEnd.IsZero() {
		c.unmuteBy.Store(new(sessionEnd.Add(-min(time.Second, time.Until(sessionEnd)/20))))
	}
}

// limitsMutations reports whether the client has a quota for topic changes.
func (c *call) limitsMutations() bool { return c.usage.quotas.Limits(c.usage.client, quota.Mutation) }

// admitMutation charges for partitions that are about to be created or deleted. From version strictSince
// on, it rejects the change if the client is already in debt. Older clients are only muted (KIP-599).
func (c *call) admitMutation(partitions int, strictSince int16) (code int16, msg *string) {
	u := &c.usage
	if c.version < strictSince {
		u.charge(quota.Mutation, float64(partitions))
	} else if delay := u.quotas.Admit(u.client, quota.Mutation, float64(partitions)); delay > 0 {
		u.throttle(delay)
		return codeThrottled, detail(errMutationQuota)
	}
	return codeNone, nil
}
