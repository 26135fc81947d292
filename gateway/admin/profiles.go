package admin

// Package net/http/pprof is not used, because importing it adds handlers, including one for the command
// line, to the default mux of every program that embeds a node.

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/pause"
)

const (
	opProfile = "collect profile"

	profileFile mediaType = "application/octet-stream"

	defaultProfileSeconds = 10
	maxProfileSeconds     = 300
	maxTraceSeconds       = 30 // a trace takes megabytes of memory per second

	blockSampleNanos = 10_000
	mutexSampleEvery = 10
)

// getProfile returns one of Go's profiles of this process, in the format of `go tool pprof`, or a trace.
func (s *Server) getProfile(w http.ResponseWriter, r *http.Request) error {
	if !s.o.Profiles {
		return problem{http.StatusConflict, "conflict", "profiles are disabled: set admin.profiles=true and restart the node"}
	}
	var out bytes.Buffer
	if err := s.collectProfile(r, &out); err != nil {
		return err
	}
	w.Header().Set("Content-Type", string(profileFile))
	_, _ = out.WriteTo(beginResponse(w, http.StatusOK)) // the client has disconnected
	return nil
}

func (s *Server) collectProfile(r *http.Request, out io.Writer) error {
	var err error
	name := r.PathValue("profile")
	switch name {
	case "cpu":
		return s.record(r, maxProfileSeconds, func() error { return pprof.StartCPUProfile(out) }, pprof.StopCPUProfile)
	case "trace":
		return s.record(r, maxTraceSeconds, func() error { return trace.Start(out) }, trace.Stop)
	case "block":
		err = s.sample(r, &s.samplingBlocks, runtime.SetBlockProfileRate, blockSampleNanos)
	case "mutex":
		err = s.sample(r, &s.samplingMutexes, func(n int) { runtime.SetMutexProfileFraction(n) }, mutexSampleEvery)
	case "heap", "allocs", "goroutine", "threadcreate":
	default:
		return problem{http.StatusNotFound, "not found", fmt.Sprintf(
			"there is no profile %.40q: use cpu, heap, allocs, goroutine, threadcreate, block, mutex or trace", name)}
	}
	if err != nil {
		return err
	}
	return pprof.Lookup(name).WriteTo(out, 0)
}

// sample turns on a sampling rate that slows the node, only for the requested time.
func (s *Server) sample(r *http.Request, busy *atomic.Bool, setRate func(int), rate int) error {
	start := func() error {
		if busy.Swap(true) {
			return fmt.Errorf("the %s profile is already being recorded", r.PathValue("profile"))
		}
		setRate(rate)
		return nil
	}
	return s.record(r, maxProfileSeconds, start, func() { setRate(0); busy.Store(false) })
}

// record calls stop after the requested time, or earlier if the client disconnects or the node stops.
func (s *Server) record(r *http.Request, limit int, start func() error, stop func()) error {
	seconds := defaultProfileSeconds
	if text := r.URL.Query().Get("seconds"); text != "" {
		var err error
		if seconds, err = strconv.Atoi(text); err != nil || seconds < 0 || seconds > limit {
			return tiers.E(tiers.InvalidRequest, opProfile, "", "seconds must be from 0 to %d, not %.40q", limit, text)
		}
	}
	if err := start(); err != nil {
		return tiers.E(tiers.Conflict, opProfile, "", "%w; wait until that has finished", err)
	}
	defer stop()
	pause.Unless(r.Context(), time.Duration(seconds)*time.Second, s.life.Done())
	return nil
}
