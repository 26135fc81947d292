package broker

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// stillThere sees that nobody has deleted the policies of a change since they were tried.
// The caller holds the token, without which none is deleted.
func (cf *configurator) stillThere(ctx context.Context, before, next map[string]string) error {
	for _, p := range append(cf.settings.brought(before, next), cf.settings.broughtCompaction(before, next)...) {
		if err := cf.o.Policies.Has(ctx, p.Module); err != nil {
			return err
		}
	}
	return nil
}

// DeletePolicy removes a module from the bucket, unless a topic has it, has it beside its
// own, or would go back to it: Conflict names those topics. The control plane and the
// claim are read first, so it is also about topics of other nodes, and about those of
// somebody who has taken the bucket over.
func (b *Broker) DeletePolicy(ctx context.Context, digest string) error {
	const op = "delete policy"
	if b.o.Policies == nil {
		return errNoPolicies(digest)
	}
	name := cmp.Or(b.o.Policies.Name(ctx, digest), digest)
	needed := func(c *Catalog) error {
		if who := b.configs.needing(c, digest); len(who) > 0 {
			return tiers.E(tiers.Conflict, op, name, "nothing was deleted, it is needed: %s", strings.Join(who, "; "))
		}
		return nil
	}
	return b.updates.change(ctx, op, digest, needed, func(ctx context.Context) error {
		if err := b.guard.mayDelete(ctx); err != nil {
			return err
		}
		return b.o.Policies.Delete(ctx, digest)
	})
}

// needing says which topics need a module, and what for.
func (cf *configurator) needing(c *Catalog, digest string) (who []string) {
	names := func(setting string, set map[string]string) bool { // also where it has no effect now
		v, _ := cf.settings.value(cf.settings.byName[setting], set)
		return v == digest
	}
	if names(policyModule, nil) || names(shadowModule, nil) || names(compactionModule, nil) || names(compactionShadow, nil) {
		who = append(who, "new topics get it (topics.defaults)")
	}
	for _, t := range c.Topics() {
		_, before := cf.policyOf(t)
		_, _, beforeCompaction := cf.compactionPolicyOf(t)
		switch {
		case names(compactionModule, t.Configs) || names(compactionShadow, t.Configs):
			who = append(who, t.Name+" uses it for compaction")
		case beforeCompaction.Module == digest:
			who = append(who, fmt.Sprintf("%s keeps it for a rollback until you run `strandline topic config %[1]s --unset %s`", t.Name, previousCompaction))
		case names(policyModule, t.Configs):
			who = append(who, t.Name+" has it")
		case names(shadowModule, t.Configs):
			who = append(who, t.Name+" has it beside its own ("+shadowModule+")")
		case before.Module == digest:
			who = append(who, fmt.Sprintf("%s would go back to it with a rollback, until you say `strandline topic config %[1]s --unset %s`", t.Name, previousPolicy))
		}
	}
	return who
}
