package kafka

import (
	"math"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/quota"
)

// maxFetchThrottle limits the throttle time of one fetch. sarama sends heartbeats on the connection that
// it fetches on, so a long mute would expel it from its group. A longer wait consists of empty responses.
const maxFetchThrottle = time.Second

// quotaTurn is when a connection may next read under one quota.
//
// A fetch is charged after it has been read. A client in debt gets no records, so reconnecting gains
// nothing. A connection that has waited for the debt that it found is served even if there is more by
// then: otherwise the fastest of the consumers that share a quota would starve the others.
type quotaTurn struct {
	at     time.Time       // zero unless the connection has found a debt since its last read
	quotas <-chan struct{} // identifies the quotas under which at was computed
}

// waits reports whether a fetch must not read.
func (t *quotaTurn) waits(u *usage, kind quota.Kind) bool {
	debt := u.quotas.Debt(u.client, kind)
	if debt == 0 || t.quotas != u.quotas.Changed() {
		*t = quotaTurn{}
	}
	return debt > 0 && (t.at.IsZero() || time.Now().Before(t.at))
}

// charge records the bytes of a fetch, and returns its throttle time. A fetch without records keeps its turn.
func (t *quotaTurn) charge(u *usage, kind quota.Kind, bytes int) time.Duration {
	if bytes > 0 || t.at.IsZero() {
		*t = quotaTurn{quotas: u.quotas.Changed()}
		delay := u.quotas.Charge(u.client, kind, float64(bytes))
		if delay == 0 {
			return 0
		}
		t.at = time.Now().Add(delay)
	}
	return min(time.Until(t.at), maxFetchThrottle)
}

// fetchQuota is the part of a fetch that applies the quotas for reading.
type fetchQuota struct {
	withheld    bool // the fetch returns no records
	bucketBytes int  // most bytes to read from the bucket
	bucketRead  int

	needsBucket, needsDisk bool // a partition has unread records in that tier
}

// applyQuotas limits the size of a fetch.
func (f *fetching) applyQuotas(c *call) {
	u := &c.usage
	f.quota.bucketBytes = math.MaxInt
	if u.quotas == nil {
		return
	}
	f.maxBytes = min(f.maxBytes, u.quotas.ReadSize(u.client, quota.Fetch))
	f.minBytes = min(f.minBytes, f.maxBytes)
	f.quota.bucketBytes = u.quotas.ReadSize(u.client, quota.BucketRead)
	if c.conn.bucketTurn.waits(u, quota.BucketRead) {
		f.quota.bucketBytes = 0
	}
	if c.conn.fetchTurn.waits(u, quota.Fetch) {
		f.quota.withheld, f.ready = true, true
	}
}

// chargeQuotas charges for the records. The quota for the bucket delays only a consumer that needs the
// bucket and has nothing else to read.
func (f *fetching) chargeQuotas(c *call) {
	u := &c.usage
	u.throttle(c.conn.fetchTurn.charge(u, quota.Fetch, f.size))
	if !f.quota.needsBucket && f.quota.bucketRead == 0 {
		return
	}
	delay := c.conn.bucketTurn.charge(u, quota.BucketRead, f.quota.bucketRead)
	// A local read falls back to the bucket if the disk is damaged, and only the delay limits that.
	if !f.quota.needsDisk || !f.quota.needsBucket {
		u.throttle(delay)
	}
}
