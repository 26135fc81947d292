package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/internal/compare"
	"github.com/strandline-io/strandline/gateway/internal/trash"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// maxStalls is the number of attempts without less to copy than before, after which a round gives up.
const maxStalls = 12

// maxTrashStalls limits the attempts that a round repeats only for new trash, so that a series of removals cannot make
// it fail. It counts as maxStalls does.
const maxTrashStalls = 3

// ErrBehind is wrapped by the error of a round that cannot catch up with the source.
var ErrBehind = errors.New("the source changes faster than it is copied")

// attempt is one listing of the source, with its objects in the target.
type attempt struct {
	source  *Source
	at      time.Time
	objects list
	late    []string // keys in the target that the next round will list
	gone    []string // listed, but then missing or unreadable
	ignored []string // listed, but not ours

	rewritten []string // see findRewritten
	lateTrash bool     // see spareTrash

	// The findings of the read-only pass.
	read      bool
	lost      []string // needed and not listed, but in the target
	lostTrash []string // the same for the trash, even if the target lacks them
	lackedWAL []string
	faults    []string
	complete  bool // the metadata
	suspect   list // the objects that may be why it is not
	gaps      bool
	switching string // a topic whose switch to object-first has records to upload, which count as gaps
	position  rebuild.Position
	uploads   compare.Uploads
	erasures  []string
}

// settled reports whether whatever is wrong with an attempt was already wrong with the previous one, so that
// it is a property of the source and not of the moment.
func (a *attempt) settled(previous *attempt) bool {
	return a.read && subset(a.faults, previous.faults) && subset(a.lackedWAL, previous.lackedWAL) &&
		(len(a.lost)+len(a.lostTrash) == 0 || previous.read)
}

// common returns the elements of a that b has too.
func common(a, b []string) []string {
	b = slices.Sorted(slices.Values(b))
	return slices.DeleteFunc(append([]string{}, a...), func(s string) bool {
		_, found := slices.BinarySearch(b, s)
		return !found
	})
}

func subset(a, b []string) bool { return len(common(a, b)) == len(a) }

// catchUp makes attempts until one is settled.
func (c *Copier) catchUp(ctx context.Context, t *transfer, source *Source) (*attempt, error) {
	if err := t.recopyCorrupt(ctx, source); err != nil {
		return nil, err
	}
	previous, least, reread := &attempt{}, int64(math.MaxInt64), false
	for stalls := 0; ; stalls++ {
		before := t.progress.bytes.Load()
		a, err := c.attempt(ctx, t, source, previous)
		if err != nil {
			return nil, err
		}
		var restarted bool
		if len(a.suspect) > 0 && !reread && a.settled(previous) {
			reread, stalls = true, 0
			if err := t.recopy(ctx, source, a.suspect); err != nil {
				return nil, err
			}
		} else if a.settled(previous) && (!a.lateTrash || stalls >= maxTrashStalls) {
			if restarted, err = c.startedSince(ctx, source); err != nil {
				return nil, err
			}
			if !restarted {
				a.lost = common(a.lost, slices.Concat(previous.lost, previous.lackedWAL))
				a.lostTrash = common(a.lostTrash, previous.lostTrash)
				return a, c.checkNewer(ctx, a)
			}
		}
		if copied := t.progress.bytes.Load() - before; copied < least {
			least, stalls = copied, 0
		}
		if stalls == maxStalls {
			cause := cmp.Or(slices.Concat(a.faults, a.gone, a.rewritten, a.lackedWAL)...)
			if restarted {
				cause = "a node keeps restarting"
			}
			return nil, fmt.Errorf("%w (%s), so the backup keeps its last complete round: raise --rate, or copy from a "+
				"machine with a faster connection", ErrBehind, cause)
		}
		if a.read {
			previous = a
		}
		previous.gone, previous.objects = a.gone, nil
		previous.rewritten = a.rewritten
		if source, err = c.openSource(ctx); err != nil {
			return nil, err
		}
	}
}

// startedSince reports whether a start has changed the claim since a source was opened. A round with the earlier claim
// and that start's writes would seem to be from another history (N14).
func (c *Copier) startedSince(ctx context.Context, source *Source) (bool, error) {
	now, err := readHead(ctx, c.source)
	was, is := source.head.claim(), now.claim()
	return is.Instance != was.Instance || is.Earlier != was.Earlier, err
}

func (c *Copier) attempt(ctx context.Context, t *transfer, source *Source, previous *attempt) (*attempt, error) {
	a, had := &attempt{source: source, at: time.Now().UTC()}, t.have
	if err := a.copy(ctx, t); err != nil {
		return nil, err
	}
	// The commit log shows which WAL objects matter. Nothing shows that of the newest change or segment.
	a.gone = slices.DeleteFunc(a.gone, func(key string) bool { return strings.HasPrefix(key, walDataPrefix) })
	var err error
	if a.rewritten, err = a.findRewritten(ctx, c.target); err != nil {
		return nil, err
	}
	if !subset(a.gone, previous.gone) || !subset(a.rewritten, previous.rewritten) {
		return a, nil
	}
	t.progress.enter("checking the copy")
	r, err := a.inspect(ctx, c.target, true)
	if err != nil {
		return nil, err
	}
	a.lackedWAL = r.LackingWAL()
	sameSnapshot := r.Position().Snapshots == c.head.state.Position.Snapshots
	kept := keep(r, a.objects, t.have, previous.lackedWAL, sameSnapshot)
	a.objects = merge(a.objects, kept)
	late := r.Late
	err = a.keepManifests(r, t.have)
	if err == nil && len(a.lostTrash) > 0 {
		r, err = a.inspect(ctx, c.target, false)
	}
	if err == nil {
		err = a.keepTrash(ctx, r, t.have, c.committed, merge(kept))
	}
	if err != nil {
		return nil, err
	}
	late, spared := a.spareTrash(late, had)
	a.leaveOut(late)
	if spared || len(kept)+len(a.lostTrash) > 0 {
		if r, err = a.inspect(ctx, c.target, false); err != nil {
			return nil, err
		}
	}
	a.conclude(r, kept)
	return a, nil
}

// copy lists the source without a pause, and copies what the target lacks.
func (a *attempt) copy(ctx context.Context, t *transfer) error {
	take := func(ctx context.Context, l listing) error {
		t.progress.enter("copying")
		done, gone, err := t.copyAll(ctx, a.source, l.fresh)
		a.objects, a.gone = merge(a.objects, l.known, done), append(a.gone, gone...)
		return err
	}
	t.progress.enter("listing the source")
	var segments listing
	have := t.have
	metadata, err := listSource(ctx, a.source, stages()[0], have)
	if err != nil {
		return err
	}
	g, both := errgroup.WithContext(ctx)
	g.Go(func() error { return take(both, metadata) })
	g.Go(func() (err error) {
		segments, err = listSource(both, a.source, stages()[1], have)
		return err
	})
	if err := g.Wait(); err != nil {
		return err
	}
	a.ignored = slices.Concat(metadata.ignored, segments.ignored)
	return take(ctx, segments)
}

// inspect runs the read-only pass over the attempt's objects in the target.
func (a *attempt) inspect(ctx context.Context, target remote.Bucket, findLate bool) (*rebuild.Reading, error) {
	v := newView(target, a.objects)
	o := rebuild.ReadOptions{Backup: &rebuild.Backup{}, Facts: v.facts}
	if a.source.Backup != nil {
		o.Backup = a.source.Backup
	}
	if findLate {
		o.Live = a.source
	}
	return rebuild.Read(ctx, unmarked{v, a.source.head}, o)
}

func (a *attempt) leaveOut(late []tiers.RemoteSegment) {
	for _, s := range late {
		a.late = append(a.late, remote.SegmentKey(s), remote.MetaKey(s))
	}
	slices.Sort(a.late)
	a.objects = a.objects.without(func(e *entry) bool {
		_, found := slices.BinarySearch(a.late, e.Key)
		return found
	})
}

func (a *attempt) conclude(r *rebuild.Reading, kept list) {
	a.read, a.complete, a.position, a.erasures = true, r.Report.MetadataComplete(), r.Position(), r.Erasures()
	a.uploads = r.Uploads()
	a.faults = append(r.Report.Faults(), a.objects.faults()...)
	a.suspect = a.objects.unreadableMetadata(&r.Report)
	a.gaps = len(r.Report.MissingPolicies) > 0 || slices.ContainsFunc(r.Report.Partitions,
		func(p rebuild.PartitionReport) bool {
			return len(p.Gaps) > 0 || slices.ContainsFunc(p.Problems, func(q rebuild.Problem) bool { return q.Loss })
		})
	for _, p := range r.Report.Partitions {
		if len(p.Gaps) > 0 && p.Seal != nil && p.Seal.Phase == seal.Phase1.String() {
			a.switching = p.Topic
		}
	}
	for _, key := range a.gone {
		if a.objects.find(key) == nil {
			a.faults = append(a.faults, key+" is unreadable")
			a.complete = a.complete && !strings.HasPrefix(key, journalPrefix) && !strings.HasPrefix(key, commitLogPrefix)
		}
	}
	policies := r.Policies()
	for _, e := range kept {
		if e.Spare {
			a.erasures = nil
		} else if mustExist, isPolicy := policies[e.Key]; mustExist || !isPolicy {
			a.lost = append(a.lost, e.Key)
		}
	}
}

// faults describes what the read-only pass cannot see.
func (l list) faults() (out []string) {
	for _, e := range l {
		if e.invalid() && !strings.HasPrefix(e.Key, trash.Prefix) { // a corrupt manifest counts as lost trash
			out = append(out, e.Key+" is corrupt")
		} else if e.Spare && e.Facts == nil {
			out = append(out, e.Key+" has offsets that the source has lost, but may have erased records: the backup "+
				"keeps it without restoring it, until the loss is repaired or accepted")
		}
	}
	return out
}
