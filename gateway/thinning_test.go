package gateway_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

const thinningRules = `
- thin: {by: value.sensor, every: 1h}
  when: value.n != 1
- drop: value.n == 0
- redact: secret`

// measurement is a record of a thinningModel. Its index is its offset.
type measurement struct{ sensor, n, minute int }

// thinningModel compares a thinned topic with the records that were ever written to it.
type thinningModel struct {
	unattended
	written []measurement
}

func (m *thinningModel) write() {
	var records []client.Record
	for range 1 + m.rng.IntN(60) {
		r := measurement{m.rng.IntN(20), m.rng.IntN(8), 20 * (1 + m.rng.IntN(9))}
		m.written = append(m.written, r)
		records = append(records, client.Record{
			Value:     fmt.Appendf(nil, `{"sensor":%d,"n":%d,"secret":"s"}`, r.sensor, r.n),
			Timestamp: time.Unix(60*int64(r.minute), 0),
		})
	}
	_, err := m.node.Admin().ProduceTo(m.t.Context(), "table", 0, records...)
	m.must(err)
	m.must(m.owner().Roll(m.t.Context()))
	m.must(m.owner().CopyAll(m.t.Context()))
}

func (m *thinningModel) stays(offset int) bool {
	r := m.written[offset]
	for i, other := range m.written {
		sameGroup := r.n > 1 && other.n > 1 && other.sensor == r.sensor && other.minute/60 == r.minute/60
		if sameGroup && (other.minute > r.minute || other.minute == r.minute && i > offset) {
			return false
		}
	}
	return r.n != 0
}

// check requires the records that must stay and, after a finished pass, no others.
func (m *thinningModel) check(finished bool) {
	records := m.read("table")
	for offset, r := range m.written {
		i := slices.IndexFunc(records, func(r client.Record) bool { return r.Offset == int64(offset) })
		if i < 0 && m.stays(offset) {
			m.t.Fatalf("offset %d is lost: %+v", offset, r)
		}
		if i >= 0 && finished && (!m.stays(offset) || !strings.Contains(string(records[i].Value), "REDACTED")) {
			m.t.Fatalf("offset %d still has %s", offset, records[i].Value)
		}
	}
}

func TestCompactionModelWithThinning(t *testing.T) {
	seeds, steps := uint64(2), 8
	if os.Getenv("STRANDLINE_SOAK") != "" {
		seeds, steps = 40, 16
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m, c := &thinningModel{}, testenv.Config()
			m.t, m.rng = t, rand.New(rand.NewPCG(seed, 0))
			c.Cleaner = partition.CleanerLimits{MapBytes: 1 << 10, CheckInterval: time.Hour} // 25 of the 80 groups
			var err error
			m.node, err = testenv.OpenAt(t, c, mem.New(), memory.New(), m.now)
			m.must(err)
			m.create("table", thinningRules, map[string]string{
				"segment.bytes": "4096", "local.retention.bytes": []string{"-1", "1500"}[seed%2],
				"strandline.compaction.policy.max.percent": "100",
			})
			for range steps {
				m.write()
				action := m.rng.IntN(3)
				[]func(){m.compact, m.failPass, func() {}}[action]()
				switch m.rng.IntN(4) {
				case 0:
					m.node = m.node.Reopen(m.rng.Uint64())
				case 1:
					m.node = m.node.Rebuild()
				}
				m.check(action == 0)
			}
			m.compact()
			m.check(true)
			if again, err := m.owner().Compact(t.Context()); err != nil || again.Written > 0 {
				t.Errorf("the second pass: %+v, %v", again, err)
			}
		})
	}
}

func TestThinningRunsUnattendedAndSeesLateRecords(t *testing.T) {
	u := startUnattended(t)
	for topic, objectFirst := range map[string]string{"classic": "false", "object-first": "true"} {
		u.create(topic, "- thin: {by: value.s, every: 1h}\n  when: age > duration('7d')",
			map[string]string{"diskless.enable": objectFirst})
		reading := client.Record{Value: []byte(`{"s":1}`), Timestamp: u.now()}
		for i, step := range []struct{ written, days, left, first int }{
			{30, 6, 30, 0}, {0, 2, 1, 29}, {0, 1, 1, 29}, {1, 1, 1, 30},
		} {
			if step.written > 0 {
				_, err := u.node.Admin().ProduceTo(t.Context(), topic, 0, slices.Repeat([]client.Record{reading}, step.written)...)
				u.must(err)
			}
			u.clock.Add(int64(step.days) * int64(oneDay))
			u.settle(topic, "")
			if got := u.read(topic); len(got) != step.left || got[0].Offset != int64(step.first) {
				t.Fatalf("step %d: %s has %v", i, topic, got)
			}
		}
	}
	err := u.node.Admin().AlterConfigs(t.Context(), "classic", map[string]*string{"cleanup.policy": new("compact")})
	if err == nil || !strings.Contains(err.Error(), "only to uncompacted topics") {
		t.Errorf("compacting a thinned topic: %v", err)
	}
}
