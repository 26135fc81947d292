package policies

import (
	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/wasm"
)

// lent marks the pseudo-digest of a module that a caller supplies for one request. Topic settings
// reject such digests.
const lent = "lent:"

// loan is a lent module with its reference count.
type loan struct {
	module []byte
	users  int
}

// Lend makes a module available as a policy for the duration of the callback, without storing it.
// settings is a JSON object. Limits and signature requirements are those of pushed modules.
func (c *Catalog) Lend(module []byte, signature, settings string, invoke func(partition.Policy) error) error {
	const op = "try policy"
	digest := wasm.DigestOf(module)
	if err := c.admit(op, digest, signature); err != nil {
		return err
	}
	p, err := c.policyOf(op, lent+digest, settings)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.loans[digest] = loan{module, c.loans[digest].users + 1}
	c.mu.Unlock()
	c.clearLoadFailures(p.Module)
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if l := c.loans[digest]; l.users > 1 {
			c.loans[digest] = loan{module, l.users - 1}
			return
		}
		delete(c.loans, digest)
	}()
	return invoke(p)
}

// borrow returns a module that is lent.
func (c *Catalog) borrow(digest string) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l, ok := c.loans[digest]
	if !ok {
		return nil, plugins.Fail(plugins.Busy, "policy module %s was uploaded only for a dry run, whose request has ended; repeat the dry run", digest)
	}
	return l.module, nil
}
