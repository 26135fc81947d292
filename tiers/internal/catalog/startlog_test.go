package catalog

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/tiers"
)

func TestStartLogAccountsForEveryOffsetInFewLines(t *testing.T) {
	var out strings.Builder
	var l StartLog
	log, now := hclog.New(&hclog.LoggerOptions{Output: &out, DisableTime: true}), time.Now()
	l.Add(log, now, 0, 0, ReasonBelow)
	for o := range tiers.Offset(100) {
		l.Add(log, now, o, o+1, ReasonTrim)
	}
	l.Add(log, now, 100, 200, ReasonAge)
	l.Add(log, now, 200, 300, ReasonAge)
	l.Tick(log, now.Add(startLogEvery))
	const want = `from_offset=0 log_start=1 cause="trim or DeleteRecords"
from_offset=1 log_start=100 cause="trim or DeleteRecords"
from_offset=100 log_start=200 cause=retention.ms
from_offset=200 log_start=300 cause=retention.ms
`
	if got := strings.ReplaceAll(out.String(), "[INFO]  log start offset advanced: ", ""); got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}
