package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Options configure a Copier. All fields are optional.
type Options struct {
	Lease time.Duration // 0: DefaultLease
	// Writable prepares a bucket for its first write, which follows every refusal that needs none.
	Writable func(context.Context, remote.Bucket) (remote.Bucket, error)
	// Stopped returns an error while a node of the cluster with an ID runs. Moving a cluster needs it.
	Stopped func(ctx context.Context, cluster string) error
	// Suitable can refuse the target of a move. It is called before the last round, and after it with the keys that
	// the target has archived. It is not called once the source is retired, because that move must finish.
	Suitable func(archived []string) error
}

// Progress describes the running round. It is safe for concurrent use.
type Progress struct {
	step                   atomic.Pointer[string]
	objects, bytes, wanted atomic.Int64
}

func (p *Progress) enter(step string) { p.step.Store(&step) }

func (p *Progress) String() string {
	text := *cmp.Or(p.step.Load(), new(""))
	if n, wanted := p.objects.Load(), p.wanted.Load(); n+wanted > 0 {
		text += fmt.Sprintf(": %s (%s) copied, %s to go",
			human.Count(n, "object"), human.FormatSize(p.bytes.Load()), human.FormatSize(wanted))
	}
	return text
}

// Round describes a committed round. Arrays in its JSON form are never null.
type Round struct {
	At          time.Time `json:"at"` // the backup has what the source had at this time
	Objects     int       `json:"objects"`
	Bytes       int64     `json:"bytes"`
	Copied      int64     `json:"copied_objects"`
	CopiedBytes int64     `json:"copied_bytes"`
	Deleted     int       `json:"deleted_objects"`
	Erasures    []string  `json:"erasures"`   // the requests whose records left the backup in this round
	Lost        []string  `json:"lost"`       // keys that the source has lost, and that the backup keeps
	LostTrash   []string  `json:"lost_trash"` // the same for the trash, even if the backup never had them
	Faults      []string  `json:"faults"`     // what neither bucket has

	Archived []string `json:"archived,omitempty"` // keys of the target that must be restored before they can be read
	// Ignored has the first keys under the source's prefixes that were not copied, because OwnKey rejects them.
	Ignored []string `json:"ignored,omitempty"`
}

// Copier keeps one backup up to date. It holds the backup's lease from its first round until Close or a
// failure. Only Progress may be used concurrently.
type Copier struct {
	Progress Progress

	source, target remote.Bucket
	o              Options
	writer         string
	prepared       bool // Options.Writable has returned target
	moving         bool

	lease     *lease // nil while the next three are unknown
	head      head
	committed list
	erasures  []string
}

// NewCopier makes no request.
func NewCopier(source, target remote.Bucket, o Options) *Copier {
	o.Lease = cmp.Or(o.Lease, DefaultLease)
	if o.Writable == nil {
		o.Writable = func(_ context.Context, b remote.Bucket) (remote.Bucket, error) { return b, nil }
	}
	return &Copier{source: source, target: target, o: o, writer: rand.Text()}
}

// Close releases the backup. A later round takes the lease again, and rereads the mark and the list.
func (c *Copier) Close() {
	if c.lease != nil {
		c.lease.release()
		c.lease, c.head, c.committed = nil, head{}, nil
	}
}

// Round brings the backup up to date. After an error, it has this round or the previous one.
func (c *Copier) Round(ctx context.Context) (Round, error) {
	_, out, err := c.round(ctx)
	return out, err
}

func (c *Copier) round(ctx context.Context) (a *attempt, out Round, err error) {
	for _, n := range []*atomic.Int64{&c.Progress.objects, &c.Progress.bytes, &c.Progress.wanted} {
		n.Store(0)
	}
	c.Progress.enter("reading the backup")
	if c.lease != nil && c.lease.life.Err() != nil {
		c.Close()
	}
	source, err := c.openSource(ctx)
	if err == nil && c.lease == nil {
		err = c.openTarget(ctx, source)
	}
	if err == nil {
		err = c.lease.hold(ctx, func(ctx context.Context) error {
			inv, err := takeInventory(ctx, c.target, c.head, c.committed)
			if err != nil {
				return err
			}
			t := &transfer{
				target: c.target, inventory: inv, have: inv.present, progress: &c.Progress,
				memory: semaphore.NewWeighted(memoryBudget), files: semaphore.NewWeighted(fileBudget),
			}
			if a, err = c.catchUp(ctx, t, source); err == nil {
				out, err = c.commit(ctx, t, a)
			}
			return err
		})
	}
	if err != nil {
		c.Close() // the outcome of a commit may be unknown, and a backup whose source is gone must be free to promote
	}
	return a, out, err
}

func (c *Copier) openSource(ctx context.Context) (*Source, error) {
	s, err := Open(ctx, c.source)
	switch {
	case err != nil:
		return nil, err
	case s.head.etag == "":
		return nil, refuse(c.source, "it holds no cluster, or has lost %s: check the source's URL; if that is right, "+
			"restart a single node, or run `strandline recover` for a cluster", control.ClaimKey)
	case s.head.mark.MovedTo != "" && !c.moving:
		return nil, refuse(c.source, "the cluster has moved to %s: copy from there, or repeat an interrupted move with "+
			"--move", s.head.mark.MovedTo)
	}
	return s, c.checkOrigin(s, c.head)
}

// checkOrigin refuses a source whose history is not that of the backup with head h.
func (c *Copier) checkOrigin(s *Source, h head) error {
	switch {
	case h.etag == "":
	case h.mark.Cluster != s.head.mark.Cluster:
		return refuse(c.target, "it belongs to cluster %s, and the source to cluster %s: choose an empty bucket or prefix",
			h.mark.Cluster, s.head.mark.Cluster)
	case !h.isBackup():
		return refuse(c.target, "it is not a backup, but is or was the live bucket of this cluster: check the order of "+
			"source and target, or choose an empty bucket or prefix")
	case s.head.isBackup() && s.head.state.ID == h.state.ID:
		return refuse(c.target, "it is also the source")
	case h.state.List != "" && h.state.Source != s.origin() && h.claim().Line != s.head.claim().Line:
		return refuse(c.target, "it is a backup of %s, and may have records that the rebuilt source lacks: choose an "+
			"empty bucket or prefix", h.state.Source)
	}
	return nil
}

// origin returns the location of the bucket that the nodes use.
func (s *Source) origin() string {
	if s.Backup != nil {
		return s.Backup.Of
	}
	return location(s)
}

func (c *Copier) openTarget(ctx context.Context, s *Source) error {
	h, err := readHead(ctx, c.target)
	if err := cmp.Or(err, c.checkOrigin(s, h)); err != nil {
		return err
	}
	if h.etag == "" {
		h.mark.Cluster, h.state.ID = s.head.mark.Cluster, rand.Text()
		if err := checkEmpty(ctx, c.target); err != nil {
			return err
		}
	}
	if !c.prepared {
		target, err := c.o.Writable(ctx, c.target)
		if err != nil {
			return err
		}
		c.target, c.prepared = target, true
	}
	c.lease, err = acquire(ctx, c.target, h, c.writer, c.o.Lease, func(d time.Duration) {
		c.Progress.enter(fmt.Sprintf("waiting up to %s to see whether the previous copy still runs", d))
	})
	if err != nil {
		return err
	}
	c.Progress.enter("reading the backup")
	c.head = h
	c.committed, c.erasures, err = readList(ctx, c.target, h)
	_, _ = c.target.AbortStale(ctx, c.o.Lease) // the uploads of a killed copy; the permission is optional
	return err
}

func checkEmpty(ctx context.Context, b remote.Bucket) error {
	for o, err := range b.List(ctx, remote.ListOptions{}) {
		if err != nil {
			return fmt.Errorf("list %s: %w", b, err)
		}
		if !strings.HasPrefix(o.Key, remote.SelfTestPrefix) {
			return refuse(b, "it is neither empty nor a backup (it has %s): choose an empty bucket or prefix", o.Key)
		}
	}
	return nil
}

// commit makes an attempt the backup's state, and then deletes what that state does not need.
func (c *Copier) commit(ctx context.Context, t *transfer, a *attempt) (Round, error) {
	c.Progress.enter("committing")
	if a.source.Backup != nil {
		a.at = a.source.Backup.At
	}
	out := Round{
		At: a.at, Objects: len(a.objects), Copied: c.Progress.objects.Load(), CopiedBytes: c.Progress.bytes.Load(),
		Lost: a.lost, LostTrash: a.lostTrash, Faults: a.faults, Erasures: []string{},
		Archived: t.inventory.archivedAmong(a.objects), Ignored: a.ignored,
	}
	obsolete := slices.AppendSeq(t.written, maps.Keys(t.inventory.unlisted))
	for _, e := range c.committed {
		obsolete = append(obsolete, e.stored())
	}
	replaced, err := c.publish(ctx, a, c.erasures)
	if err != nil {
		return out, err
	}
	needed := slices.Clone(a.late)
	for _, e := range a.objects {
		needed, out.Bytes = append(needed, e.stored()), out.Bytes+e.Size
	}
	slices.Sort(needed)
	slices.Sort(obsolete)
	obsolete = slices.DeleteFunc(slices.Compact(obsolete), func(key string) bool {
		_, found := slices.BinarySearch(needed, key)
		return found || !deletable(key) // a list of release 0.5.0 can have the objects of others
	})
	out.Deleted = len(obsolete)
	if err := c.target.Delete(ctx, append(obsolete, replaced...)...); err != nil {
		return out, fmt.Errorf("the round is complete, but deleted and erased records remain in %s: %w", c.target, err)
	}
	for _, id := range a.erasures {
		if !slices.Contains(c.erasures, id) {
			out.Erasures = append(out.Erasures, id)
		}
	}
	if len(out.Erasures) > 0 { // only now are their records gone
		if replaced, err = c.publish(ctx, a, a.erasures); err == nil {
			err = c.target.Delete(ctx, replaced...)
		}
	}
	return out, err
}

// publish writes the list if it has changed, and names it in the mark. It returns the key of a list that is
// no longer needed.
func (c *Copier) publish(ctx context.Context, a *attempt, erasures []string) (replaced []string, _ error) {
	key := c.head.state.List
	if key == "" || !slices.Equal(a.objects, c.committed) || !slices.Equal(erasures, c.erasures) {
		if key != "" {
			replaced = append(replaced, key)
		}
		raw, err := encodeList(a.objects, erasures)
		if err != nil {
			return nil, err
		}
		key = listPrefix + rand.Text()
		e := &entry{Size: int64(len(raw)), CRC: remote.CRC32C(raw)}
		if err := put(ctx, c.target, key, bytes.NewReader(raw), e); err != nil {
			return nil, err
		}
	}
	c.committed, c.erasures = a.objects, erasures
	return replaced, c.lease.update(ctx, func(h *head) {
		h.mark.Claim = a.source.head.mark.Claim
		h.state.List, h.state.Source, h.state.At, h.state.Position = key, a.source.origin(), a.at, a.position
		h.state.Uploads, h.state.RolledBack = a.uploads, nil
		c.head = *h
	})
}
