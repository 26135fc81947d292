package script

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
)

// sceneTimeout limits a scene in wall-clock time. Scenes wait only on the fake clock, so one that
// exceeds it is blocked on a mutex.
const sceneTimeout = time.Minute

// task is a step in progress.
type task struct {
	name string
	done chan string // receives the outcome
	lost bool        // the node crashed before it responded
}

// outcome returns the step's outcome, if the step has ended.
func (t *task) outcome() (got string, ended bool) {
	select {
	case got = <-t.done:
	default:
		return "", false
	}
	switch {
	case t.lost:
		return "lost", true
	case got == "":
		return "done", true
	}
	return got, true
}

// play runs a scene in a new World and passes each step's outcome to learn, which reports whether
// to continue.
func play(t *testing.T, sc *scene, learn func(s *step, got string) bool) {
	t.Helper()
	var line atomic.Int64
	watch := time.AfterFunc(sceneTimeout, func() {
		panic(fmt.Sprintf("%s: line %d hangs: a goroutine waits for a sync.Mutex whose holder is blocked", t.Name(), line.Load()))
	})
	defer watch.Stop()
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer func() {
			if t.Failed() {
				t.Logf("the log of the node:\n%s", w.log)
			}
		}()
		for _, s := range sc.steps {
			line.Store(int64(s.line))
			got := w.take(s)
			if wrong := w.ledger.faults(); len(wrong) > 0 {
				t.Fatalf("line %d: %s\n(the outcome was %q)", s.line, strings.Join(wrong, "\n"), got)
			}
			if !learn(s, got) {
				return
			}
		}
		for _, open := range w.left() {
			t.Errorf("at the end of the scene %s", open)
		}
		if !t.Failed() {
			w.check()
		}
	})
}

// take runs a step and waits until all goroutines are blocked. It returns the step's result, the
// results of earlier steps that finished meanwhile, and the holds that were reached.
func (w *World) take(s *step) string {
	now := &task{name: s.name, done: make(chan string, 1)}
	go func() { now.done <- s.act(w) }()
	synctest.Wait()
	if d := w.passing; d > 0 {
		w.passing = 0
		pass(d)
	}
	var out []string
	var waiting []*task
	for _, t := range w.tasks {
		if got, ended := t.outcome(); ended {
			out = append(out, t.name+": "+got)
		} else {
			waiting = append(waiting, t)
		}
	}
	switch got, ended := now.outcome(); {
	case !ended && s.name == "":
		w.ledger.wrong("the step blocks: name it (\"x: ...\") so that its outcome can be reported later")
	case !ended:
		waiting, out = append(waiting, now), slices.Insert(out, 0, "waits")
	case got != "done":
		out = slices.Insert(out, 0, got)
	}
	w.tasks = waiting
	for _, h := range w.holds {
		if n := h.hits(); n > h.reported {
			h.reported = n
			out = append(out, "held at "+h.point)
		}
	}
	if len(out) > 0 && strings.Contains(out[0], "\n") {
		return strings.Join(out, "\n")
	}
	return strings.Join(out, "; ")
}

// left describes what a scene left unfinished: blocked steps, unreleased holds and faults that were
// never reached.
func (w *World) left() (out []string) {
	for _, t := range w.tasks {
		out = append(out, fmt.Sprintf("%s is still blocked: release its hold", t.name))
	}
	for _, h := range w.holds {
		out = append(out, fmt.Sprintf("%s is still held: release it", h.point))
	}
	for _, h := range w.fails {
		if h.hits() == 0 {
			out = append(out, fmt.Sprintf("%s never failed because it was never reached", h.point))
		}
	}
	return out
}
