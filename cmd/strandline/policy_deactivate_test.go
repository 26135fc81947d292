package main

import (
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway"
)

func TestRollbackOfTheFirstRulesNamesACommandThatTurnsThemOff(t *testing.T) {
	s := newShell(t)
	s.must("topic", "create", "c", "--set", "cleanup.policy=compact")
	s.expect(0, "policy activate c --yes --rules "+tempFile(t, "r.yaml", "- drop: key == 'a'"))
	s.expect(1, "policy rollback c", "strandline policy deactivate c --kind compaction")
	s.expect(0, "policy deactivate c --kind compaction", "no longer has a compaction policy")
	s.expect(0, "policy deactivate c", "no policy to turn off")
	s.produceValues("a=1", "b=1")
	s.expect(0, "topic compact c --now")
	s.wantValues("a=1", "b=1")
	s.expect(0, "policy rollback c --kind compaction --yes", "key == 'a'")
}

func TestActivationWarnsAndStatusFailsWhenRulesCannotTakeEffect(t *testing.T) {
	var ahead atomic.Int64
	s := newShellWith(t, func(_ *gateway.Config, d *gateway.Deps) {
		d.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	})
	s.must("topic", "create", "c", "--set", "strandline.legal.hold=true")
	s.expect(0, "policy dataset push ages --column t --value-column age "+
		tempFile(t, "t.csv", "t,age\na,90d\nb,30.0\nc,1h\n"))
	rules := tempFile(t, "r.yaml", "- drop: age > duration('30d')\n- drop: age > duration(lookup(key))")
	s.expect(0, "policy activate c --yes --uncompacted --dataset ages --rules "+rules,
		"line 1 has an age limit of 720h, but retention.ms deletes records after 168h", "line 2 cannot use 2 of")
	s.expect(0, "policy status --check", "takes effect within 15m", "due by")
	ahead.Store(int64(25 * time.Hour))
	s.expect(1, "policy status --check", "OVERDUE", "legal hold", "overdue in c")
	s.expect(0, "policy deactivate c", "no longer has a compaction policy")
	s.expect(0, "policy status --check")
}

func TestPolicySettingsAreBoundedAndNotLogged(t *testing.T) {
	log, err := os.Create(tempFile(t, "log", ""))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	s := newShellWith(t, func(_ *gateway.Config, d *gateway.Deps) { d.Log = hclog.New(&hclog.LoggerOptions{Output: log}) })
	const settings = `{"prefixes":["pepper"]}`
	s.expect(0, "topic create c --set cleanup.policy=compact --set strandline.compaction.policy=key-prefix "+
		"--set strandline.compaction.policy.config="+settings)
	s.expect(0, "policy explain c key-prefix --config "+settings)
	s.expect(0, "policy activate c key-prefix --yes --config "+settings)
	if text, _ := os.ReadFile(log.Name()); strings.Contains(string(text), "pepper") ||
		!strings.Contains(string(text), "policy.config") {
		t.Errorf("the log has:\n%s", text)
	}
	large := tempFile(t, "large.json", strings.Repeat(" ", maxConfigFile)+"{}")
	s.expect(1, "policy activate c key-prefix --yes --config @"+large, "is larger than")
}
