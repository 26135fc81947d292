package simulation

// Erase requests, and the values that a policy redacts.

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/internal/secrets"
)

func (r *record) secret() bool { return bytes.HasPrefix(r.value, []byte(secrets.SecretPrefix)) }

// checkRewrites checks that a read returns no erased record and no value that was already redacted.
// It returns the value that r must have.
func (p *partition) checkRewrites(before view, r *record, value []byte) []byte {
	earlier := func(t time.Time) bool { return !t.IsZero() && t.Before(before.time) }
	switch {
	case earlier(r.erased):
		p.fail("%s was read after it had been erased", r)
	case r.secret() && string(value) == secrets.Redacted:
		if r.redacted.IsZero() {
			r.redacted = time.Now()
			p.w.saw("record redacted")
		}
		return value
	case earlier(r.redacted) && !p.unordered[r.key]:
		p.fail("%s has its old value again", r)
	}
	return r.value
}

// eraseSome makes an erase request, which faults may delay or prevent.
func (w *world) eraseSome() {
	if w.erased(pick(w.dice, w.partitionsOf(func(t *topic) bool { return t.erased })), view{}) == nil {
		w.saw("erase completed")
	}
}

// erased erases the keys of a recent record and of a random one. Once the request is complete, it
// searches all disks and the bucket for the records that had been acknowledged.
func (w *world) erased(p *partition, _ view) error {
	var keys []string
	var covered []*record
	permit := func(until time.Time) {
		for _, key := range keys {
			if until.After(p.erasing[key]) || p.erasing[key].Equal(forever) {
				p.erasing[key] = until
			}
		}
	}
	p.locked(func() {
		if n := int64(len(p.sent)); n > 0 {
			keys = []string{p.sent[max(0, n-8)].key, p.sent[w.dice.below(n)].key}
		}
		keys = slices.DeleteFunc(keys, func(key string) bool { return p.erasing[key].Equal(forever) })
		for _, r := range p.sent {
			if r.offset != unplaced && slices.Contains(keys, r.key) && !p.unordered[r.key] {
				covered = append(covered, r)
			}
		}
		permit(forever)
	})
	began := time.Now()
	request, err := w.admin().StartErase(w.ctx, p.topic.name, strings.NewReader(strings.Join(keys, "\n")), admin.EraseOptions{})
	if err != nil {
		return err // the node may still carry the request out, at any time
	}
	p.locked(func() { permit(time.Now().Add(time.Nanosecond)) })
	for deadline := time.Now().Add(patience); !request.Ended() && time.Now().Before(deadline) && w.sleep(250*time.Millisecond); {
		all, err := w.admin().Erases(w.ctx, p.topic.name)
		if i := slices.IndexFunc(all, func(e admin.Erase) bool { return e.ID == request.ID }); i >= 0 {
			if now := all[i]; !slices.Equal(now.Waiting, request.Waiting) {
				w.note("erase request %s is %s: %s", now.ID, now.State, strings.Join(now.Waiting, "; "))
			}
			request = all[i]
		} else if err == nil {
			p.fail("erase request %s is lost", request.ID)
		}
	}
	if request.State == admin.EraseAbandoned {
		p.fail("an erase request was abandoned: %+v", request)
	}
	if request.State != admin.EraseComplete {
		return errors.Join(w.ctx.Err(), fmt.Errorf("%+v", request))
	}
	w.wantGone(p, covered, began, request.Remaining)
	return nil
}

var forever = time.Date(3000, 1, 1, 0, 0, 0, 0, time.UTC)

// wantGone searches for the values of records. A retry that arrives after the request began is rejected,
// but stays in its WAL object until that is deleted. A log that was set aside may keep them only if the
// request has named such copies on its node.
func (w *world) wantGone(p *partition, records []*record, began time.Time, remaining []string) {
	var values, notRetried [][]byte
	p.locked(func() {
		for _, r := range records {
			// After a loss, the producer may have sent the record again.
			if !p.unordered[r.key] && r.era == p.era {
				if r.erased = time.Now(); r.value != nil {
					values = append(values, fmt.Appendf(nil, "%s#%d ", p, r.id))
					if r.arrivedBy.Before(began) {
						notRetried = append(notRetried, values[len(values)-1])
					}
				}
			}
		}
	})
	inWAL := func(key string) bool { return strings.HasPrefix(key, "wal/data/") }
	found := slices.DeleteFunc(secrets.InBucket(w.bucket, values...), inWAL)
	found = append(found, secrets.InBucket(w.bucket, notRetried...)...)
	for _, m := range w.machines {
		m.mu.Lock()
		disk := m.disk.KillCopy()
		m.mu.Unlock()
		named := strings.Contains(strings.Join(remaining, "\n"), fmt.Sprintf("saved on node %d,", m.id))
		for _, name := range secrets.InFiles(disk, "/", values...) {
			if !named || !strings.Contains(name, ".before-") {
				found = append(found, m.name+":"+name)
			}
		}
	}
	if len(found) > 0 {
		p.fail("one of the erased values %q remains in %v", values, found)
	}
}
