package access

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/strandline-io/strandline/tiers"
)

// DocumentKind is the kind of the control database document that holds all ACLs. Its key is empty.
// With a single document, each request takes effect atomically.
const DocumentKind = "acls"

const documentFormat = 1

type document struct {
	Format int   `json:"format"`
	ACLs   []ACL `json:"acls"`
}

// decodeACLs fails on any entry that it does not understand: skipping a Deny would grant access.
func decodeACLs(body []byte) ([]ACL, error) {
	if len(body) == 0 {
		return nil, nil
	}
	var d document
	err := json.Unmarshal(body, &d)
	if err == nil && d.Format != documentFormat {
		err = fmt.Errorf("the stored ACLs have format %d, which requires a newer release", d.Format)
	}
	for _, acl := range d.ACLs {
		err = cmp.Or(err, acl.Check())
	}
	if err != nil {
		return nil, tiers.E(tiers.StorageFailed, "read ACLs", "control database", "%w", err)
	}
	return d.ACLs, nil
}

// loadACLs brings the index up to date. A slow call never overwrites the result of a later one.
func (a *Authorizer) loadACLs(ctx context.Context) error {
	store := a.o.Documents.Store
	for {
		old := a.acls.Load()
		storeVersion, err := store.DocumentVersion(ctx)
		if err != nil || old != nil && old.storeVersion == storeVersion {
			return err
		}
		d, err := store.Document(ctx, DocumentKind, "")
		if err != nil {
			return err
		}
		var next index
		if old != nil && old.version == d.Version {
			next = *old
		} else {
			acls, err := decodeACLs(d.Body)
			if err != nil {
				return err
			}
			next = newIndex(acls)
		}
		next.storeVersion, next.version = storeVersion, d.Version
		if a.acls.CompareAndSwap(old, &next) {
			return nil
		}
	}
}

// ListACLs returns the stored ACLs that f selects, in creation order.
func (a *Authorizer) ListACLs(ctx context.Context, f Filter) ([]ACL, error) {
	if err := cmp.Or(f.Check(), a.loadACLs(ctx)); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(a.acls.Load().all), func(acl ACL) bool { return !f.Matches(acl) }), nil
}

// CreateACLs stores the ACLs that do not exist yet.
func (a *Authorizer) CreateACLs(ctx context.Context, acls ...ACL) error {
	for _, acl := range acls {
		if err := acl.Check(); err != nil {
			return err
		}
	}
	return a.update(ctx, func(stored []ACL) []ACL {
		seen := map[ACL]bool{}
		return slices.DeleteFunc(append(stored, acls...), func(acl ACL) bool {
			duplicate := seen[acl]
			seen[acl] = true
			return duplicate
		})
	})
}

// DeleteACLs deletes the ACLs that any of the filters selects and returns them. After an error,
// the returned ACLs may or may not have been deleted.
func (a *Authorizer) DeleteACLs(ctx context.Context, filters ...Filter) (deleted []ACL, err error) {
	err = a.update(ctx, func(stored []ACL) (kept []ACL) {
		deleted = nil
		for _, acl := range stored {
			if slices.ContainsFunc(filters, func(f Filter) bool { return f.Matches(acl) }) {
				deleted = append(deleted, acl)
			} else {
				kept = append(kept, acl)
			}
		}
		return kept
	})
	return deleted, err
}

// update returns nil once a change is in the bucket and in effect on this node.
func (a *Authorizer) update(ctx context.Context, edit func([]ACL) []ACL) error {
	err := a.o.Documents.Update(ctx, DocumentKind, "", func(body []byte) ([]byte, error) {
		acls, err := decodeACLs(body)
		if err != nil {
			return nil, err
		}
		if acls = edit(acls); len(acls) == 0 {
			return nil, nil
		}
		return json.Marshal(document{documentFormat, acls})
	})
	return cmp.Or(err, a.loadACLs(ctx))
}
