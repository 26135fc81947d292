package policies

import (
	"cmp"
	"context"
	"errors"

	"github.com/strandline-io/strandline/plugins/rules"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/wasm"
)

// Push stores a module and its optional signature. It fails with InvalidRequest, and a failure
// class, for an invalid module. Without replace, it fails with Conflict if NAME@VERSION identifies
// another module. Pushing a module again repairs a corrupt object and lifts its quarantines.
func (c *Catalog) Push(ctx context.Context, module []byte, signature string, replace bool) (Module, error) {
	found, b, err := c.vet(ctx, module, signature, replace)
	if err != nil {
		return Module{}, err
	}
	digest := wasm.DigestOf(module)
	if err := c.require(ctx, levelOf(found.Manifest)); err != nil {
		return Module{}, err
	}
	if signature != "" { // first, so that the module is never visible without it
		_, err = b.Put(ctx, signatureOf(digest), remote.BytesBody([]byte(signature)), remote.PutOptions{})
	}
	var o remote.Object
	if err == nil {
		o, err = b.Put(ctx, keyOf(digest), remote.BytesBody(module), remote.PutOptions{})
	}
	if err != nil {
		return Module{}, tiers.E(tiers.RemoteUnavailable, opPush, digest, "%w", err)
	}
	if err := c.setVersion(ctx, b, found, replace); err != nil {
		return Module{}, err
	}
	c.Forgive(digest)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known[digest] = found
	return Module{Inspection: found, PushedAt: o.Modified, Signed: c.ifKeys(signature != "")}, nil
}

const opPush = "push policy"

// CheckPush returns the error with which Push would refuse, and stores nothing.
func (c *Catalog) CheckPush(ctx context.Context, module []byte, signature string, replace bool) error {
	found, _, err := c.vet(ctx, module, signature, replace)
	if err != nil {
		return err
	}
	return c.gate().Check(levelOf(found.Manifest))
}

// vet decides whether a module may be pushed, and returns its description and the bucket for it.
func (c *Catalog) vet(
	ctx context.Context, module []byte, signature string, replace bool,
) (found wasm.Inspection, _ remote.Bucket, err error) {
	digest := wasm.DigestOf(module)
	if err := c.admit(opPush, digest, signature); err != nil {
		return found, nil, err
	}
	found, err = wasm.Inspect(module)
	if err == nil {
		_, err = rules.PathsOf(found.Manifest)
	}
	if err != nil {
		return found, nil, tiers.E(tiers.InvalidRequest, opPush, digest, "%w", err)
	}
	b, err := c.modules.get(c.o.Modules)
	if err == nil && !replace {
		err = c.checkVersion(ctx, found)
	}
	return found, b, err
}

// checkVersion fails if the module's NAME@VERSION identifies another module.
func (c *Catalog) checkVersion(ctx context.Context, found wasm.Inspection) error {
	all, err := c.List(ctx)
	if err != nil {
		return err
	}
	name := Module{Inspection: found}.String()
	for _, m := range all {
		if m.Err == nil && !m.Replaced && m.Digest != found.Digest && m.String() == name {
			return errTaken(name, m.Digest)
		}
	}
	return nil
}

// setVersion points NAME@VERSION at a stored module. Without replace it fails if a concurrent push
// won. The module is then available only by digest.
func (c *Catalog) setVersion(ctx context.Context, b remote.Bucket, found wasm.Inspection, replace bool) error {
	key := versionKey(found.Manifest)
	_, err := b.Put(ctx, key, remote.BytesBody(encodeVersion(found.Digest)), remote.PutOptions{If: remote.Cond{Absent: !replace}})
	switch {
	case err == nil:
		return nil
	case !errors.Is(err, remote.ErrPrecondition):
		return tiers.E(tiers.RemoteUnavailable, "push policy", found.Digest, "%w", err)
	}
	digest, err := c.versionAt(ctx, b, key, "")
	if err != nil || digest == found.Digest {
		return err
	}
	return errTaken(Module{Inspection: found}.String(), digest)
}

func errTaken(name, digest string) error {
	return tiers.E(tiers.Conflict, "push policy", name, "this name and version already refer to a different module, %s; change the version in policy.json, "+
		"or pass --replace to `policy push` or `policy activate` to reassign %s (topics keep their current module)",
		cmp.Or(digest, "(unreadable)"), name)
}
