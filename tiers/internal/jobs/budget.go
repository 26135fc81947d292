package jobs

import "slices"

// reservation is a job's claim to an amount of a resource.
type reservation struct {
	job           *CleanerJob
	resource      Resource
	amount, limit int64
	granted       chan struct{} // closed when the job has the amount
	withdrawn     bool          // the job stopped waiting, and the queue still has the reservation
}

// budget grants the reservations of one resource in the order of their priority. It skips none, so a
// large one cannot starve. Cleaner.mu guards it.
type budget struct {
	granted []*reservation
	queues  [priorities]turns[*reservation]
	waiting int // reservations in the queues that are not withdrawn
}

func (b *budget) add(r *reservation) {
	b.queues[r.job.Priority].push(r.job.topic, r)
	b.waiting++
	b.grant()
}

func (b *budget) remove(r *reservation) {
	if i := slices.Index(b.granted, r); i >= 0 {
		b.granted = slices.Delete(b.granted, i, i+1)
	} else {
		r.withdrawn = true
		b.waiting--
	}
	b.grant()
}

func (b *budget) grant() {
	for p := range slices.Backward(b.queues[:]) {
		for queue := &b.queues[p]; queue.n > 0; queue.pop(anyTopic) {
			r := queue.peek()
			if r.withdrawn {
				continue
			}
			if !r.fits(b.granted, func(held *reservation) bool { return r.resource != worker || !r.outranks(held) }) {
				b.makeRoom(r)
				return
			}
			b.granted = append(b.granted, r)
			b.waiting--
			close(r.granted)
		}
	}
}

// makeRoom cancels jobs of a lower priority until r will fit. It begins with the newest, which lose
// the least work, and cancels none while r has to wait for other jobs anyway.
func (b *budget) makeRoom(r *reservation) {
	if r.resource == worker || !r.fits(b.granted, func(held *reservation) bool { return !r.outranks(held) }) {
		return
	}
	for _, held := range slices.Backward(b.granted) {
		if r.fits(b.granted, func(held *reservation) bool { return !held.job.yielded }) {
			return
		}
		if r.outranks(held) {
			held.job.yield()
		}
	}
}

func (r *reservation) outranks(other *reservation) bool { return r.job.Priority > other.job.Priority }

// fits reports whether r is within its limit beside the granted reservations that count, or alone.
func (r *reservation) fits(granted []*reservation, counts func(*reservation) bool) bool {
	var used int64
	for _, held := range granted {
		if counts(held) {
			used += held.amount
		}
	}
	return used == 0 || used+r.amount <= r.limit
}
