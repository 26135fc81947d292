package ageclock

import (
	"context"
	"io"
	"testing"
	"time"
	"unsafe"

	"github.com/hashicorp/go-hclog"
)

const year = 365 * 24 * time.Hour

// machine has the true time, and two clocks with errors.
type machine struct {
	*Clock
	t           *testing.T
	truth       time.Time
	node, store time.Duration
	down, none  bool
	reads       int
}

// now moves the wall clock reading of a time.Time without its monotonic one, as setting a clock does.
func (m *machine) now() time.Time {
	t := m.truth
	*(*uint64)(unsafe.Pointer(&t)) += uint64(m.node/time.Second) << 30
	return t
}

func (m *machine) storeTime(context.Context) (time.Time, error) {
	m.reads++
	switch {
	case m.down:
		return time.Time{}, io.ErrClosedPipe
	case m.none:
		return time.Time{}, nil
	}
	return m.truth.Add(m.store).Truncate(time.Second), nil
}

func start(t *testing.T, m *machine) *machine {
	t.Helper()
	m.t, m.truth = t, time.Now()
	var err error
	m.Clock, err = Open(t.Context(), Options{Now: m.now, Store: m.storeTime, Log: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// after lets time pass, and checks the errors of both bounds.
func (m *machine) after(d, early, late time.Duration) {
	m.t.Helper()
	for range d / checkEvery {
		m.truth = m.truth.Add(checkEvery)
		m.check(m.t.Context())
	}
	earlier, later := m.Bounds(m.now())
	e, l := earlier.Round(0).Sub(m.truth), later.Round(0).Sub(m.truth)
	if (e-early).Abs() > resolution || (l-late).Abs() > resolution || (m.Warning() == "") != (early == late) {
		m.t.Errorf("the bounds are off by %v and %v, want %v and %v; warning %q", e, l, early, late, m.Warning())
	}
}

func TestAgesUseTheEarlierClock(t *testing.T) {
	start(t, &machine{node: year}).after(0, 0, year)
	start(t, &machine{node: -year}).after(0, -year, 0)
	start(t, &machine{store: year}).after(time.Hour, 0, year)
	start(t, &machine{node: 30 * time.Second}).after(0, 30*time.Second, 30*time.Second)
	m := start(t, &machine{store: -year})
	m.after(time.Hour, -year, 0)
	m.store = 0
	m.after(checkEvery, 0, 0)
}

func TestJumpIsNotAcceptedWithoutTheStore(t *testing.T) {
	for _, down := range []bool{false, true} {
		m := start(t, &machine{})
		m.node, m.down = year, down
		m.after(0, 0, year)
		m.after(3*readEvery, 0, year)
		m.node = 0
		m.after(0, 0, 0)
	}
}

func TestSharedClockMustBeSteady(t *testing.T) {
	for _, none := range []bool{false, true} {
		m := start(t, &machine{none: none})
		m.after(time.Hour, 0, 0)
		m.node, m.store = year, year
		m.after(steadyAfter, 0, year)
		m.after(checkEvery, year, year)
	}
}

func TestAgreeingStoreIsReadDaily(t *testing.T) {
	m := start(t, &machine{})
	m.after(2*readEvery, 0, 0)
	if m.reads != 3 {
		t.Errorf("%d readings, want 3", m.reads)
	}
}
