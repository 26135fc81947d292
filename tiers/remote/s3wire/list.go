package s3wire

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/internal/contract"
)

// maxEmptyPages limits the number of consecutive empty pages in a listing. A versioned bucket returns
// one for about every thousand delete markers.
const maxEmptyPages = 2000

// List yields objects and prefixes in byte order, requesting pages on demand.
func (b *Bucket) List(ctx context.Context, o remote.ListOptions) iter.Seq2[remote.Object, error] {
	return func(yield func(remote.Object, error) bool) {
		if err := contract.CheckList(o); err != nil {
			yield(remote.Object{}, err)
			return
		}
		l := lister{b: b, o: o, last: o.StartAfter}
		for {
			page, err := l.next(ctx)
			if err != nil {
				yield(remote.Object{}, err)
				return
			}
			for _, e := range page {
				if !yield(e, nil) {
					return
				}
			}
			if l.done {
				return
			}
		}
	}
}

// lister requests the pages of a listing and validates them.
type lister struct {
	b     *Bucket
	o     remote.ListOptions
	size  int // keys per page; 0 leaves it to the store
	token string
	last  string // the last key, below the prefix
	empty int    // consecutive empty pages
	done  bool
}

// next returns the entries of the next page.
func (l *lister) next(ctx context.Context) ([]remote.Object, error) {
	b := l.b
	req := PageRequest{Prefix: b.full(l.o.Prefix), Delimiter: l.o.Delimiter, Token: l.token, MaxKeys: l.size}
	if l.o.StartAfter != "" && l.token == "" {
		req.StartAfter = b.full(l.o.StartAfter)
	}
	rctx, f, done := b.attempt(ctx, remote.OpList, l.o.Prefix, 0, 0)
	f.listing = objectListing
	page, err := b.client.ListPage(rctx, req)
	done()
	if err != nil {
		return nil, b.fail(ctx, "list", l.o.Prefix, reads, f, err)
	}
	page.Truncated = page.Truncated || f.truncated
	entries, err := l.accept(page)
	if err != nil {
		return nil, err
	}
	return entries, l.advance(page, len(entries))
}

// accept validates a page and merges its objects and prefixes into one ordered list of relative
// keys.
func (l *lister) accept(p Page) ([]remote.Object, error) {
	entries := make([]remote.Object, 0, len(p.Objects)+len(p.Prefixes))
	entries = append(entries, p.Objects...)
	for _, prefix := range p.Prefixes {
		entries = append(entries, remote.Object{Key: prefix, IsPrefix: true})
	}
	byKey := func(x, y remote.Object) int { return cmp.Compare(x.Key, y.Key) }
	if l.size > 0 && len(entries) > l.size && !slices.IsSortedFunc(entries, byKey) {
		// The store ignores the page size, so this page is the only evidence of its order.
		return nil, l.b.badListing("list", "keys are out of order")
	}
	slices.SortStableFunc(entries, byKey)
	kept, after := entries[:0], l.last
	for _, e := range entries {
		key, ok := l.b.relative(e.Key)
		if !ok || !strings.HasPrefix(key, l.o.Prefix) {
			return nil, l.b.badListing("list", "key %q is outside prefix %q", e.Key, l.b.full(l.o.Prefix))
		}
		if e.IsPrefix && key <= l.o.StartAfter {
			continue // stores disagree on whether to list such a prefix
		}
		if key == after && after != "" {
			continue // with versioning, SeaweedFS repeats the key that a page starts after
		}
		if key <= l.last && l.last != "" {
			return nil, l.b.badListing("list", "keys are out of order: %q is listed after %q", key, l.last)
		}
		l.last = key
		e.Key, e.ETag = key, TrimETag(e.ETag)
		kept = append(kept, e)
	}
	return kept, nil
}

// advance moves to the next page, or fails if the continuation token is invalid.
func (l *lister) advance(p Page, entries int) error {
	if !p.Truncated {
		l.done = true
		return nil
	}
	l.empty++
	if entries > 0 {
		l.empty = 0
	}
	switch {
	case p.NextToken == "":
		return l.b.badListing("list", "a truncated page has no continuation token")
	case p.NextToken == l.token:
		return l.b.badListing("list", "the store returned the same continuation token twice")
	case l.empty > maxEmptyPages:
		return l.b.badListing("list", "the store returned %d consecutive empty pages", l.empty)
	}
	l.token = p.NextToken
	return nil
}
