// Package doctor checks a node's configuration, machine, disk and bucket. Each check reports a
// finding and, for a problem, a remedy.
//
// A run takes neither the data directory's lock nor the bucket's claim, so it is safe beside a
// running node. It removes its test files and objects, even after an interrupt. Pure functions
// evaluate the measurements.
//
// # Thresholds
//
// Besides anything that serve would reject, the checks report mainly these conditions:
//
//   - The open file limit fails below 8,000, and warns below 8,000 + kafka.max_connections.
//   - Caches and buffers fail above the available memory, and warn above 75% of it.
//   - Free disk space fails below both 256 MiB and 5%, and warns below 5 GiB, 10% or 100,000 inodes.
//   - The file system fails on an I/O error, which is not tested with less than 128 MiB free.
//     Network, in-memory, overlay and FUSE file systems warn, as does an fsync with a p99 above 20
//     ms or one that is implausibly fast.
//   - A certificate fails once it has expired, and warns 14 days earlier.
//   - Conditional writes that race fail with remote.conditional_writes=atomic, and warn with probe.
//   - The OpenID Connect issuer, the schema registry and the bucket fail if requests to them do. The
//     bucket warns at a latency above 1 s, or below 4 MiB/s.
//   - The clock fails in the wrong year or 5 minutes from the bucket's. It warns if it is
//     unsynchronized, jumps, or is 5 seconds from the bucket's.
//   - Lifecycle rules fail if they delete or archive objects. They warn if they keep old versions
//     indefinitely, abort multipart uploads within two days, or have an unknown effect.
//   - PostgreSQL fails if it is unreachable, too old or has lost commits. It warns with fsync=off or
//     asynchronous replication.
package doctor

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/remote"
)

// Status is the outcome of a check.
type Status string

// The outcomes of a check.
const (
	OK      Status = "ok"
	Warn    Status = "warn" // the node runs but may be degraded
	Failed  Status = "fail" // the node cannot start or may lose data
	Skipped Status = "skip" // the check could not run
)

// Check is the result of one check.
type Check struct {
	Name   string             `json:"name"`
	Status Status             `json:"status"`
	Found  string             `json:"found"`
	Advice string             `json:"advice,omitempty"` // the remedy
	Values map[string]float64 `json:"values,omitempty"` // measurements, with units in their names
}

func ok(name, format string, args ...any) Check {
	return Check{Name: name, Status: OK, Found: fmt.Sprintf(format, args...)}
}

func skip(name, format string, args ...any) Check {
	return Check{Name: name, Status: Skipped, Found: fmt.Sprintf(format, args...)}
}

// warn returns c as a warning with a remedy.
func (c Check) warn(advice string, args ...any) Check {
	c.Status, c.Advice = Warn, fmt.Sprintf(advice, args...)
	return c
}

// fail returns c as a failure with a remedy.
func (c Check) fail(advice string, args ...any) Check {
	c.Status, c.Advice = Failed, fmt.Sprintf(advice, args...)
	return c
}

// Report holds the results of all checks.
type Report struct {
	Status      Status  `json:"status"` // the worst of the checks
	Running     bool    `json:"running"`
	Checks      []Check `json:"checks"`
	Interrupted bool    `json:"interrupted,omitempty"`
}

// Count returns the number of checks with status s.
func (r *Report) Count(s Status) int {
	n := 0
	for _, c := range r.Checks {
		if c.Status == s {
			n++
		}
	}
	return n
}

// WriteTo prints the report as text.
func (r *Report) WriteTo(w io.Writer) (int64, error) {
	var b strings.Builder
	tw := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, c := range r.Checks {
		human.Fprintf(tw, "%s\t%s\t%s\n", c.Status, c.Name, strings.ReplaceAll(c.Found, "\n", "; "))
		for line := range strings.SplitSeq(c.Advice, "\n") {
			if line != "" {
				human.Fprintf(tw, "\t\t-> %s\n", line)
			}
		}
	}
	if err := tw.Flush(); err != nil {
		return 0, err
	}
	if r.Interrupted {
		b.WriteString("interrupted: the remaining checks were skipped\n")
	}
	human.Fprintf(&b, "%d ok, %s, %s, %d skipped\n", r.Count(OK), human.Count(r.Count(Warn), "warning"), human.Count(r.Count(Failed), "failure"), r.Count(Skipped))
	n, err := io.WriteString(w, b.String())
	return int64(n), err
}

// Options configures Run.
type Options struct {
	Loaded *gateway.Loaded
	FS     fsys.FS          // nil: the operating system's
	Bucket remote.Bucket    // nil: the configured bucket
	Now    func() time.Time // nil: time.Now
	Syncs  int              // writes of each size whose fsync is measured; 0: 200

	Listen     func(ctx context.Context, network, address string) (net.Listener, error) // nil: the operating system's
	LookupHost func(ctx context.Context, host string) ([]string, error)                 // nil: the default resolver
}

// checker is one run. Its fields belong to the goroutine of Run.
type checker struct {
	c           gateway.Config
	l           *gateway.Loaded
	fs          fsys.FS
	now         func() time.Time
	given       remote.Bucket
	hasDatabase bool // the control database is reachable
	syncsEach   int
	bucket      remote.Bucket // once it is open
	running     holder        // the holder of the data directory's lock
	report      Report
	listen      func(ctx context.Context, network, address string) (net.Listener, error)
	lookupHost  func(ctx context.Context, host string) ([]string, error)
}

// Run runs all checks, or stops early when ctx ends.
func Run(ctx context.Context, o Options) Report {
	e := &checker{c: o.Loaded.Config, l: o.Loaded, fs: o.FS, now: o.Now, given: o.Bucket, syncsEach: cmp.Or(o.Syncs, syncCount)}
	if e.fs == nil {
		e.fs = fsys.OS{}
	}
	if e.now == nil {
		e.now = time.Now
	}
	if e.listen = o.Listen; e.listen == nil {
		e.listen = new(net.ListenConfig).Listen
	}
	if e.lookupHost = o.LookupHost; e.lookupHost == nil {
		e.lookupHost = net.DefaultResolver.LookupHost
	}
	began := e.now()
	e.report = Report{Status: OK, Checks: []Check{}}
	for _, group := range []func(context.Context) []Check{
		e.configuration, e.machine, e.dataDir, e.listeners, e.cluster, e.bucketChecks,
		func(context.Context) []Check {
			ended := e.now()
			return []Check{evaluateClock(ended, ended.Sub(began), ended.Round(0).Sub(began.Round(0)), !unsynchronized())}
		},
	} {
		if ctx.Err() != nil {
			e.report.Interrupted = true
			break
		}
		e.report.Checks = append(e.report.Checks, group(ctx)...)
	}
	for _, s := range []Status{Warn, Failed} {
		if e.report.Count(s) > 0 {
			e.report.Status = s
		}
	}
	e.report.Running = e.running.held
	return e.report
}

// configuration validates the configuration as a starting node does.
func (e *checker) configuration(context.Context) []Check {
	c := ok("config", "the configuration is valid")
	if err := e.l.Validate(); err != nil {
		c.Found = err.Error()
		return []Check{c.fail("run `strandline config print` to see the source of each value")}
	}
	if w := e.l.Warnings; len(w) > 0 {
		c.Found = strings.Join(w, "\n")
		return []Check{c.warn("run `strandline config print` to see the values in effect")}
	}
	return []Check{c}
}
