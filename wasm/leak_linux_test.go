package wasm

import (
	"fmt"
	"os"
	"runtime"
	"testing"
)

// memoryOf is what the process has mapped, and what is alive on its heap.
func memoryOf(t *testing.T) (mapped, heap int64) {
	t.Helper()
	statm, err := os.ReadFile("/proc/self/statm")
	if err == nil {
		_, err = fmt.Sscan(string(statm), &mapped)
	}
	if err != nil {
		t.Fatal(err)
	}
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return mapped * int64(os.Getpagesize()), int64(m.HeapAlloc)
}

// TestTasksLeaveNothing: the memory of an instance, and what the engine knows of
// it, go with its task.
func TestTasksLeaveNothing(t *testing.T) {
	h, _ := openHost(t, nil)
	p := load(t, h, Source{Module: module(t, "guest.wasm", manifest()), Grant: grant()})
	invoke := func(times int) {
		for range times {
			r := begin(t, p)
			must(t, r.Retain, samplePass())
			r.Close()
		}
	}
	invoke(10)
	mapped, heap := memoryOf(t)
	const tasks = 500 // of 16 MiB each
	invoke(tasks)
	nowMapped, nowHeap := memoryOf(t)
	if more := nowMapped - mapped; more > 1<<30 {
		t.Errorf("%d tasks have left %d MiB mapped", tasks, more>>20)
	}
	if more := nowHeap - heap; more > tasks*2<<10 {
		t.Errorf("%d tasks have left %d KiB on the heap", tasks, more>>10)
	}
}
