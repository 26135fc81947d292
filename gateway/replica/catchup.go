package replica

import "time"

const (
	// catchUpTime is how much longer a round may take because of the replicas that are not in sync.
	catchUpTime = 250 * time.Millisecond

	minAllowance = 64 << 10
	maxAllowance = 1 << 30
	// maxGrowth limits the growth of the allowance in one round, because a link can let a short burst pass.
	maxGrowth = 4
	// probeEvery is the number of rounds of which one has minAllowance, and so measures the fixed time of a round.
	probeEvery = 16
)

// catchUp limits the records that a response has for replicas that are not in sync.
//
// A follower has one request in flight for all partitions of a leader, so every acks=all write waits for the responses
// before it. On a slow link, a full response takes many seconds. The allowance is therefore what has recently taken
// catchUpTime, as measured from each response to the next request. A round also has a fixed time, for the latency and
// the follower's disk. If that is longer, it replaces catchUpTime, so that catching up keeps about half of the time.
type catchUp struct {
	bytes  int           // the allowance, except in a probe
	fixed  time.Duration // of the last probe
	rounds int           // that had records for such replicas

	sent   int // those bytes in the last response
	sentAt time.Time
}

// allowance returns the limit for a request that has just arrived. One batch may exceed it.
func (c *catchUp) allowance(now time.Time) int {
	c.bytes = max(c.bytes, minAllowance)
	if c.sent > 0 {
		took := max(now.Sub(c.sentAt), time.Microsecond)
		if c.rounds%probeEvery == 0 {
			c.fixed = took
		}
		target := c.fixed + max(c.fixed, catchUpTime)
		fits := int(min(float64(c.sent)*target.Seconds()/took.Seconds(), maxAllowance))
		if took > target {
			c.bytes = max(min(c.bytes, fits), minAllowance)
		} else { // a response that was not full is no reason to lower it
			c.bytes = max(c.bytes, min(fits/maxGrowth, c.bytes)*maxGrowth)
		}
		c.sent = 0
		c.rounds++
	}
	if c.rounds%probeEvery == 0 {
		return minAllowance
	}
	return c.bytes
}

// responded notes how many bytes of the allowance a response has used.
func (c *catchUp) responded(now time.Time, bytes int) { c.sent, c.sentAt = bytes, now }
