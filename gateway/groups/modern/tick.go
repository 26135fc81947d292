package modern

import "time"

const (
	// pulse is the longest interval between ticks while there are members, so that stalls are
	// detected.
	pulse = 5 * time.Second
	// lateness is the delay up to which a Tick counts as on time.
	lateness = time.Second
)

// Tick removes members whose session or revocation timed out. If a stall delayed the call, all
// deadlines are extended by that delay.
func (g *Group) Tick(now time.Time) {
	if g.wake.IsZero() || now.Before(g.wake) {
		return
	}
	late := now.Sub(g.wake)
	if late <= lateness {
		late = 0
	}
	g.wake = time.Time{}
	for _, m := range g.members {
		m.deadline = m.deadline.Add(late)
		if !m.revokeBy.IsZero() {
			m.revokeBy = m.revokeBy.Add(late)
		}
		if !now.Before(m.deadline) || !m.revokeBy.IsZero() && !now.Before(m.revokeBy) {
			g.remove(m)
			continue
		}
		g.due(m.deadline)
		if !m.revokeBy.IsZero() {
			g.due(m.revokeBy)
		}
		g.due(now.Add(pulse))
	}
}
