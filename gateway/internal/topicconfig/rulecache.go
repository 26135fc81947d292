package topicconfig

import (
	"sync"
	"time"

	"github.com/strandline-io/strandline/plugins/rules"
	"github.com/strandline-io/strandline/tiers/partition"
)

// maxCachedRules bounds a RuleCache, which is emptied when it is full.
const maxCachedRules = 1000

// RuleCache remembers facts about rule files, which take far longer to compile than a topic's settings
// take to convert. Its zero value is ready, and it is safe for concurrent use.
type RuleCache struct {
	mu    sync.Mutex
	known map[string]ruleFacts // by the text of the rules
}

// ruleFacts is zero for invalid rules.
type ruleFacts struct {
	usesDataSet, extended, computesAges bool
	shortestAge                         time.Duration
}

// UseDataSet reports whether the rules of p call listed() or lookup().
func (c *RuleCache) UseDataSet(p partition.Policy) bool { return c.facts(p.Rules).usesDataSet }

func (c *RuleCache) facts(text string) ruleFacts {
	if text == "" {
		return ruleFacts{}
	}
	c.mu.Lock()
	facts, known := c.known[text]
	c.mu.Unlock()
	if known {
		return facts
	}
	if set, err := rules.Parse(text); err == nil { // without the lock, which every topic with rules needs
		facts = ruleFacts{
			usesDataSet: set.NeedsDataSet(), extended: set.Extended(),
			computesAges: set.ComputesAges(), shortestAge: set.ShortestAge(),
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known == nil || len(c.known) == maxCachedRules {
		c.known = map[string]ruleFacts{}
	}
	c.known[text] = facts
	return facts
}
