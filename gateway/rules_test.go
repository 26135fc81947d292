package gateway_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// ruleModel adds rules to a compactionModel. Its table has each key's value with the rules applied.
type ruleModel struct {
	compactionModel
	written map[string]string // each key's latest value as it was written
}

const modelRules = "- drop: value.n % 4 == 0\n- redact: [secret]\n  when: value.n % 4 == 1\n"

func (m *ruleModel) write() {
	var records []partition.Record
	for range 1 + m.rng.IntN(30) {
		key, n := strconv.Itoa(m.rng.IntN(80)), m.rng.IntN(1e6)
		value := fmt.Sprintf(`{"n":%d,"secret":"s"}`, n)
		if m.rng.IntN(5) == 0 {
			value, n = value[:len(value)-1], 2 // a malformed value stays as it is
		}
		m.written[key], m.table[key] = value, value
		records = append(records, partition.Record{Key: []byte(key), Value: []byte(value), Timestamp: 1})
		switch n % 4 {
		case 0:
			delete(m.table, key)
		case 1:
			m.table[key] = fmt.Sprintf(`{"n":%d,"secret":"REDACTED"}`, n)
		case 3:
			records[len(records)-1].Value = nil
			delete(m.table, key)
			delete(m.written, key)
		}
	}
	draft, err := m.owner().Draft(records)
	m.must(err)
	_, err = draft.Append(m.t.Context())
	m.must(err)
	m.must(m.owner().Roll(m.t.Context()))
	m.must(m.owner().CopyAll(m.t.Context()))
}

// checkEitherValue accepts an unfinished pass, which must never expose an older value of a key.
func (m *ruleModel) checkEitherValue() {
	all := partition.PollRequest{From: partition.PollFirst, Count: 1 << 20, MaxBytes: 1 << 24}
	res, err := m.owner().Poll(m.t.Context(), all)
	m.must(err)
	got := map[string]string{}
	for _, r := range res.Records {
		got[string(r.Key)] = string(r.Value)
	}
	for i := range 80 {
		if key := strconv.Itoa(i); got[key] != m.written[key] && got[key] != m.table[key] {
			m.t.Fatalf("key %s has %q, want %q or %q", key, got[key], m.written[key], m.table[key])
		}
	}
}

func TestCompactionModelWithRules(t *testing.T) {
	seeds, steps := uint64(2), 8
	if os.Getenv("STRANDLINE_SOAK") != "" {
		seeds, steps = 40, 20
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &ruleModel{written: map[string]string{}}
			m.t, m.rng, m.table = t, rand.New(rand.NewPCG(seed, 0)), map[string]string{}
			c := testenv.Config()
			c.Cleaner = partition.CleanerLimits{MapBytes: 1 << 10, CheckInterval: time.Hour}
			now := func() time.Time { return time.Now().Add(time.Duration(m.clock.Load())) }
			var err error
			m.node, err = testenv.OpenAt(t, c, mem.New(), memory.New(), now)
			m.must(err)
			m.node.CreateTopic("table", 1, map[string]string{
				"cleanup.policy": "compact", "delete.retention.ms": "0", "segment.bytes": "4096",
				"local.retention.bytes":       []string{"-1", "1500"}[seed%2],
				"strandline.compaction.rules": modelRules, "strandline.compaction.policy.max.percent": "100",
			})
			for range steps {
				m.write()
				switch m.rng.IntN(3) {
				case 0:
					m.compact()
					m.check()
					m.written = maps.Clone(m.table) // no restart or rebuild may undo the pass
				case 1:
					m.failPass()
				}
				switch m.rng.IntN(4) {
				case 0:
					m.node = m.node.Reopen(m.rng.Uint64())
				case 1:
					m.node = m.node.Rebuild()
				}
				m.checkEitherValue()
			}
			m.compact()
			m.node = m.node.Rebuild()
			m.check()
		})
	}
}

func TestAutomaticRollbackKeepsTheRules(t *testing.T) {
	const rules, module = "strandline.compaction.rules", "strandline.compaction.policy"
	node := testenv.Start(t)
	node.CreateTopic("t", 1, map[string]string{"cleanup.policy": "compact", rules: "- drop: key != 'a'"})
	b := node.Broker()
	revertAfter := func(name, value string) partition.Policy {
		t.Helper()
		if err := b.AlterConfigs(t.Context(), "t", []broker.ConfigOp{{Name: name, Value: &value}}, false, false); err != nil {
			t.Fatal(err)
		}
		topic, _ := b.Catalog().Topic("t")
		active, _, _ := b.CompactionPolicyOf(topic)
		to, err := b.RevertCompactionPolicy(t.Context(), "t", active, func(partition.Policy) bool { return true })
		if err != nil {
			t.Fatal(err)
		}
		return to
	}
	if to := revertAfter(rules, "- drop: key == 'a'"); to != (partition.Policy{}) {
		t.Errorf("withdrawn rules returned: %q", to)
	}
	if to := revertAfter(module, "builtin:keep-latest"); to.Module != "" || to.Rules != "- drop: key == 'a'" {
		t.Errorf("a failing module was replaced by %q", to)
	}
}
