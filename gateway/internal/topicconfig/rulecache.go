package topicconfig

import (
	"sync"

	"github.com/strandline-io/strandline/plugins/rules"
	"github.com/strandline-io/strandline/tiers/partition"
)

// maxCachedRules bounds a RuleCache, which is emptied when it is full.
const maxCachedRules = 1000

// RuleCache remembers facts about rule files, which take far longer to compile than a topic's settings
// take to convert. Its zero value is ready, and it is safe for concurrent use.
type RuleCache struct {
	mu          sync.Mutex
	usesDataSet map[string]bool // by the text of the rules
}

// UseDataSet reports whether the rules of p call listed() or lookup().
func (c *RuleCache) UseDataSet(p partition.Policy) bool {
	if p.Rules == "" {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	uses, known := c.usesDataSet[p.Rules]
	if known {
		return uses
	}
	if c.usesDataSet == nil || len(c.usesDataSet) == maxCachedRules {
		c.usesDataSet = map[string]bool{}
	}
	set, err := rules.Parse(p.Rules)
	uses = err == nil && set.NeedsDataSet()
	c.usesDataSet[p.Rules] = uses
	return uses
}
