package partition

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
)

func TestPolicyDecisionsDoNotDependOnTheKeyMap(t *testing.T) {
	var want string
	for _, mapBytes := range []int64{1 << 20, 240, 48} {
		onTier(t, "both", func(r *cleanRig) {
			seen := 0
			r.limits.MapBytes = mapBytes
			r.usePolicy(func(rec plugins.Record) (bool, error) { seen++; return rec.Offset%3 > 0, nil })
			for i := range 10 {
				r.write(fmt.Sprintf("a%d=1,b%d,_=1 c%d=1 |", i, i%4, i%3))
			}
			got := fmt.Sprint(r.compact().CompactionCounts, r.records())
			if want == "" {
				want = got
			}
			if got != want || seen != 30 {
				r.t.Fatalf("with %d bytes the policy saw %d of 30 records and left\n%s, want\n%s", mapBytes, seen, got, want)
			}
		})
	}
}

func TestEC5Probation(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		r.limits.CheckInterval, r.config.Compaction.Probation, r.config.Compaction.MinDirtyRatio = 7*time.Second, 15*time.Minute, 0
		r.usePolicy(func(rec plugins.Record) (bool, error) { return rec.Superseded || string(rec.Value) == "erase", nil })
		r.write("a=1 a=2 |")
		time.Sleep(time.Minute)
		r.want(1) // plain compaction is not delayed
		r.write("b=erase |")
		time.Sleep(13 * time.Minute)
		r.want(1, 2)
		status, err := r.o.CompactionStatus(r.t.Context())
		if last := status.Last; err != nil || !last.Probation || last.PolicyDropped != 1 || time.Since(last.At) < 12*time.Minute || status.ProbationEnd.IsZero() {
			r.t.Fatalf("want a single dry run: %+v, %v", status, err)
		}
		time.Sleep(2 * time.Minute)
		r.want(1)

		r.config.Compaction.Policy.Settings = "changed"
		r.must(r.o.Configure(r.t.Context(), r.config))
		r.write("c=erase |")
		time.Sleep(time.Minute)
		r.want(1, 3)
		r.compact()
		r.want(1)
	})
}

func TestRetentionPolicyStartsCompaction(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		from := time.Now().Add(time.Minute).UnixMilli()
		r.retention = goPolicy(func(p *plugins.Pass) ([]plugins.Decision, error) {
			if p.Now < from {
				return make([]plugins.Decision, len(p.Segments)), nil
			}
			return slices.Repeat([]plugins.Decision{{Action: plugins.Compact}}, len(p.Segments)), nil
		})
		r.limits.CheckInterval, r.config.Compaction.MinDirtyRatio = 7*time.Second, 1
		r.config.Retention = keep(func(c *Retention) { c.Policy = Policy{Module: "sha256:1", Settings: "{}"} })
		r.restart()
		r.write("a=1 a=2 |")
		r.must(r.o.Retain(r.t.Context()))
		time.Sleep(time.Minute - time.Second)
		r.want(0, 1)
		time.Sleep(time.Second)
		r.must(r.o.Retain(r.t.Context()))
		time.Sleep(time.Minute)
		r.want(1)
	})
}

func TestReplacementsArePublishedBeforeATombstoneExpires(t *testing.T) {
	for _, delay := range []time.Duration{24 * time.Hour, 0} { // without one, only a backup has the sources
		onTier(t, "both", func(r *cleanRig) {
			failure := io.ErrClosedPipe
			r.config.Retention.Delay, r.publish = delay, func(context.Context) error { return failure }
			r.restart()
			r.write("a=1 b=1 | a | c=1")
			r.compact()
			time.Sleep(time.Hour)
			if _, err := r.o.Compact(r.t.Context()); !errors.Is(err, failure) {
				r.t.Fatalf("got %v, want %v", err, failure)
			}
			r.want(1, 2, 3)
			failure = nil
			r.compact()
			r.want(1, 3)
		})
	}
}
