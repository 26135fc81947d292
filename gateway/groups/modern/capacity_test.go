package modern

import (
	"fmt"
	"runtime"
	"testing"
)

// TestPatternsUseMemory: each pattern caches its matching topics, and there may be many of both.
func TestPatternsUseMemory(t *testing.T) {
	const topics, members = 5000, 200
	ts := make([]Topic, topics)
	for i := range ts {
		ts[i] = topic(fmt.Sprintf("t%05d", i), 1)
	}
	r := newRig(t, ts...)
	join := func(i int) Heard {
		h := heartbeatOf(fmt.Sprint("m", i), Join)
		h.Regex = new(fmt.Sprintf("t.*|x%d", i))
		heard, err := r.g.Hear(r.now, r.topics, h)
		if err != nil {
			t.Fatal(err)
		}
		return heard
	}
	join(0)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	weight := r.g.Weight()
	var last Heard
	for i := range members {
		last = join(i + 1)
	}
	if _, err := r.g.Answer(r.now, last); err != nil {
		t.Fatal(err)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if took, more := int(after.HeapAlloc)-int(before.HeapAlloc), r.g.Weight()-weight; took > 2*more {
		t.Errorf("%d patterns take %d bytes and count for %d", members, took, more)
	}
}
