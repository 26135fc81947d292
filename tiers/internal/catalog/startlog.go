package catalog

import (
	"cmp"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
)

// startLogEvery limits the lines of one cause, because Kafka Streams trims after every commit.
const startLogEvery = time.Minute

// StartLog logs the advances of a partition's log start. It combines those that follow a line within
// a minute and have the same cause, so the lines account for every offset. The zero value is ready.
type StartLog struct {
	from, to tiers.Offset // the advance that has not been logged
	reason   string
	loggedAt time.Time
}

// Add records an advance, and logs it unless a line with that reason is recent.
func (l *StartLog) Add(log hclog.Logger, now time.Time, from, to tiers.Offset, reason string) {
	if reason != l.reason {
		l.Flush(log)
		*l = StartLog{reason: reason}
	}
	if l.from >= l.to {
		l.from = from
	}
	l.to = to
	l.Tick(log, now)
}

// Tick logs the combined advances once a line is due.
func (l *StartLog) Tick(log hclog.Logger, now time.Time) {
	if l.from < l.to && now.Sub(l.loggedAt) >= startLogEvery {
		l.Flush(log)
		l.loggedAt = now
	}
}

// Flush logs the combined advances now.
func (l *StartLog) Flush(log hclog.Logger) {
	if l.from >= l.to {
		return
	}
	cause := map[string]string{
		ReasonAge: "retention.ms", ReasonSize: "retention.bytes", ReasonPolicy: "retention policy",
		ReasonTrim: "trim or DeleteRecords", ReasonDisable: "remote storage disabled",
		ReasonBelow: "stored before the partition opened",
	}[l.reason]
	log.Info("log start offset advanced", "from_offset", l.from, "log_start", l.to, "cause", cmp.Or(cause, l.reason))
	l.from = l.to
}
