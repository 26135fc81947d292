package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A client may retry an error without a pause, so failed requests are rate-limited per
// connection. Above the limit, the response carries a throttle time and the connection is not read
// for that long (KIP-219). Produce is exempt.
const (
	failuresPerSecond = 100
	failuresAtOnce    = 200
)

// errorThrottle counts the failures of a connection. The zero value is ready.
type errorThrottle struct {
	spent float64 // failures that have not yet decayed
	at    time.Time
}

// after returns how long the connection has to wait after a response.
func (r *errorThrottle) after(key, code int16, now time.Time) time.Duration {
	if code == codeNone || key == keyProduce {
		return 0
	}
	r.spent = max(0, r.spent-now.Sub(r.at).Seconds()*failuresPerSecond) + 1
	r.at = now
	return max(0, time.Duration((r.spent-failuresAtOnce)/failuresPerSecond*float64(time.Second))).Truncate(time.Millisecond)
}

// report sets the throttle time in responses that have the field.
func (a *response) report(pause time.Duration) {
	if a.fetch != nil {
		a.fetch.throttle = int32(pause.Milliseconds())
	} else if r, ok := a.resp.(kmsg.SetThrottleResponse); ok {
		r.SetThrottle(int32(pause.Milliseconds()))
	}
}
