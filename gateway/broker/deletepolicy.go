package broker

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/strandline-io/strandline/tiers"
)

// changeWithPolicies is change for a request that may attach or delete a policy. If it does, lock
// must be set, because the token excludes only the requests to this node.
func (u *catalogUpdater) changeWithPolicies(ctx context.Context, lock bool, op, place string, decide func(*Catalog) error, act func(context.Context) error) error {
	if m := u.o.Cluster; m != nil && lock {
		unlock, err := m.LockPolicies(ctx)
		if err != nil {
			return tiers.E(tiers.TimedOut, op, place, "nothing was changed, because another policy change is still in progress: %w", err)
		}
		defer unlock()
	}
	return u.change(ctx, op, place, decide, act)
}

// checkPoliciesExist verifies that the policies of a change still exist. It runs within
// changeWithPolicies, which excludes their deletion.
func (cf *configurator) checkPoliciesExist(ctx context.Context, before, next map[string]string) error {
	for _, p := range append(cf.settings.addedPolicies(before, next), cf.settings.broughtCompaction(before, next)...) {
		if err := cf.o.Policies.Has(ctx, p.Module); err != nil {
			return err
		}
		if catalog, ok := cf.o.Policies.(dataSetCatalog); ok {
			if err := catalog.Admit(ctx, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// DeletePolicy removes a module from the bucket. It fails with Conflict if a topic uses the module
// as its policy, shadow policy or rollback target.
func (b *Broker) DeletePolicy(ctx context.Context, digest string) error {
	const op = "delete policy"
	if b.o.Policies == nil {
		return errNoPolicies(digest)
	}
	name := cmp.Or(b.o.Policies.Name(ctx, digest), digest)
	needed := func(c *Catalog) error {
		if uses := b.configs.usesOf(c, digest); len(uses) > 0 {
			return tiers.E(tiers.Conflict, op, name, "nothing was deleted, because the policy is in use: %s", strings.Join(uses, "; "))
		}
		return nil
	}
	return b.updates.changeWithPolicies(ctx, true, op, digest, needed, func(ctx context.Context) error {
		if err := b.guard.mayDelete(ctx); err != nil {
			return err
		}
		return b.o.Policies.Delete(ctx, digest)
	})
}

// usesOf describes each use of a module.
func (cf *configurator) usesOf(c *Catalog, digest string) (uses []string) {
	names := func(setting string, set map[string]string) bool { // matches even if the setting has no effect now
		v, _ := cf.settings.value(cf.settings.byName[setting], set)
		return v == digest
	}
	if names(policyModule, nil) || names(shadowModule, nil) || names(compactionModule, nil) || names(compactionShadow, nil) {
		uses = append(uses, "it is the default for new topics (topics.defaults)")
	}
	for _, t := range c.Topics() {
		_, before := cf.policyOf(t)
		_, _, beforeCompaction := cf.compactionPolicyOf(t)
		switch {
		case names(compactionModule, t.Configs) || names(compactionShadow, t.Configs):
			uses = append(uses, t.Name+" uses it for compaction")
		case beforeCompaction.Module == digest:
			uses = append(uses, fmt.Sprintf("%s keeps it for a rollback until you run `strandline topic config %[1]s --unset %s`", t.Name, previousCompaction))
		case names(policyModule, t.Configs):
			uses = append(uses, t.Name+" uses it for retention")
		case names(shadowModule, t.Configs):
			uses = append(uses, t.Name+" uses it as a shadow policy ("+shadowModule+")")
		case before.Module == digest:
			uses = append(uses, fmt.Sprintf("%s keeps it for a rollback until you run `strandline topic config %[1]s --unset %s`", t.Name, previousPolicy))
		}
	}
	return uses
}
