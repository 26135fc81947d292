package simulation

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
)

// goal is a state that every partition of some topics must reach after the last episode. It shows
// that no background activity is stuck. reached is repeated until it returns nil.
type goal struct {
	name    string
	applies func(*topic) bool
	reached func(w *world, p *partition, before view) error
}

var goals = []goal{
	{"switch completed", func(t *topic) bool { return t.switched }, (*world).switched},
	{"group committed", func(t *topic) bool { return t.grouped }, (*world).committed},
	{"uploads caught up", func(t *topic) bool { return t.tiered() || t.switched }, (*world).uploaded},
	{"uploaded segments evicted", (*topic).evicts, (*world).evicted},
	{"WAL pruned", func(t *topic) bool { return t.objectFirst() || t.switched }, (*world).pruned},
	{"old records expired", func(t *topic) bool { return t.expiry > 0 }, (*world).expired},
	{"log compacted", (*topic).cleaned, (*world).compacted},
	{"keys erased everywhere", func(t *topic) bool { return t.erased }, (*world).erased},
	{"segments verified", always, (*world).verified},
}

// finish pursues the goals. It then drains the nodes in turn, to read what the followers hold.
func (w *world) finish() {
	before := map[*partition]view{}
	for _, p := range w.partitions {
		before[p] = p.view()
	}
	for _, g := range goals {
		for _, p := range w.partitionsOf(g.applies) {
			w.eventually(p.String()+": "+g.name, func() error { return g.reached(w, p, before[p]) })
			w.saw(g.name)
		}
	}
	w.awaitEndOfRequests()
	w.expectQuiet()
	var undoing sync.WaitGroup
	undoing.Go(w.undoTrims) // a failed step ends this goroutine
	undoing.Wait()
	w.readAll()
	for _, m := range w.machines[1:] {
		w.eventually("a drain", func() error { _, err := w.admin().Drain(w.ctx, m.id); return err })
		w.readAll()
	}
}

func (w *world) switched(p *partition, _ view) error {
	status, err := w.admin().SwitchStatus(w.ctx, p.topic.name)
	if err != nil || status.Done {
		return err
	}
	return errors.Join(fmt.Errorf("%+v", status), w.startSwitch(p.topic)) // a fault may have prevented the start
}

func (w *world) committed(p *partition, before view) (err error) {
	w.group.locked(func() {
		if c := w.group.stored[p]; c == nil || c.offset < before.end {
			err = fmt.Errorf("the last commit is %+v, and the log ended at %d", c, before.end)
		}
	})
	return err
}

func (w *world) uploaded(p *partition, before view) error {
	t, err := w.admin().Topic(w.ctx, p.topic.name)
	if err != nil {
		return err
	}
	if d := t.Detail[p.index]; max(d.RemoteEnd, d.LogStart) < before.end {
		return fmt.Errorf("offset %d is not uploaded: %+v", before.end-1, d)
	}
	return nil
}

// evicted ensures that the last reads come from the bucket.
func (w *world) evicted(p *partition, before view) error {
	t, err := w.admin().Topic(w.ctx, p.topic.name)
	if err == nil && t.Detail[p.index].LocalLogStart < before.end {
		err = fmt.Errorf("offset %d is still on disk: %+v", before.end-1, t.Detail[p.index])
	}
	return err
}

func (w *world) pruned(p *partition, before view) error {
	status, err := w.admin().SwitchStatus(w.ctx, p.topic.name)
	if err == nil && status.Partitions[p.index].WALStart < before.end {
		err = fmt.Errorf("offset %d is still in the WAL: %+v", before.end-1, status)
	}
	return err
}

func (*world) expired(p *partition, before view) error {
	if start := p.view().start; start < before.end {
		return fmt.Errorf("the log starts at %d, although offset %d was written at %s",
			start, before.end-1, before.time.UTC().Format(logTime))
	}
	return nil
}

// compacted requires that an explicit pass removes everything that was removable before.
func (w *world) compacted(p *partition, before view) error {
	a, name := w.admin(), p.topic.name
	err := a.Roll(w.ctx, name, p.index)
	if p.topic.tiered() {
		err = errors.Join(err, a.Copy(w.ctx, name, p.index, true))
	}
	pass, failure := a.Compact(w.ctx, name, p.index)
	if err = errors.Join(err, failure); err != nil {
		return err
	}
	c := w.newClient()
	defer c.close()
	c.readAll(p)
	p.locked(func() {
		for offset, r := range p.at {
			superseded := r.newer != nil && r.newer.offset != unplaced && r.newer.offset < before.end
			removable := p.topic.compacted() && (superseded || r.value == nil) || strings.HasPrefix(r.key, erasedPrefix) ||
				r.secret() && r.redacted.IsZero()
			if removable && r.missing.IsZero() && !p.unordered[r.key] && p.start <= offset && offset < before.end {
				err = fmt.Errorf("%s is still at offset %d after the pass %+v", r, offset, pass)
			}
		}
	})
	if err != nil {
		w.sleep(2 * time.Second) // tombstones take a while to expire, and passes are expensive
	}
	return err
}

// verified is `strandline verify --deep`. No fault corrupts data, so it must find nothing to repair.
func (w *world) verified(p *partition, _ view) error {
	a := pick(w.dice, w.machines).adminWithin(patience) // a step reads hundreds of objects
	for from := int64(0); from >= 0; {
		v, err := a.Verify(w.ctx, p.topic.name, p.index, admin.Verify{From: from, Deep: true})
		if err != nil {
			return err
		}
		if from = v.Next; len(v.Unreadable)+len(v.Repairs) > 0 {
			p.fail("verify found damage: %+v", v)
		}
	}
	return nil
}

// evicts reports whether local retention removes the topic's uploaded segments from disk.
func (t *topic) evicts() bool {
	return t.tiered() && !t.compacted() && t.settings["local.retention.ms"] != "-2"
}
