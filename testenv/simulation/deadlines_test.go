package simulation

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
)

const (
	oneDay      = 24 * time.Hour
	readmeRules = "- drop: value.deleted == true\n- redact: [email, address.street]\n  when: age > duration('720h')\n"
)

// calendar moves the clocks of the nodes and the bucket by days, which would take too long to simulate.
type calendar struct{ skipped atomic.Int64 }

func (c *calendar) now() time.Time { return time.Now().Add(time.Duration(c.skipped.Load())) }

func (c *calendar) install(w *world) {
	w.bucket.SetClock(c.now)
	w.intercept = func(_ *machine, d *gateway.Deps) { d.Now = c.now }
}

// Each day, the leader of one of the topics loses its disk. Without STRANDLINE_SOAK, only some days are played.
func TestRulesKeepTheirDeadlinesFor90DaysOfFailovers(t *testing.T) {
	stride, c := 29, &calendar{}
	if os.Getenv("STRANDLINE_SOAK") != "" {
		stride = 1
	}
	directedAfter(t, c.install, func(w *world, _, _, _ *machine) {
		topics, written := []string{"classic", "compacted", "object-first"}, 0
		for i, configs := range []settings{{}, {"cleanup.policy": "compact"}, {"diskless.enable": "true"}} {
			configs["retention.ms"], configs["strandline.compaction.rules"] = "-1", readmeRules
			configs["strandline.compaction.policy.uncompacted"] = "true"
			checked(w.admin().CreateTopic(w.ctx, admin.NewTopic{Name: topics[i], Configs: configs}))(w)
		}
		for day := 0; day < 90; day += stride {
			if day%58 < 2 {
				w.writeCustomers(topics, day, c.now())
				written += dailyCustomers
			}
			var starts []func()
			leader := w.leaderOf(&partition{topic: &topic{name: topics[day%len(topics)]}})
			wiped := crash(emptyDisk)(w, leader)
			for _, m := range w.machines {
				starts = append(starts, restart(w, m))
			}
			c.skipped.Add(int64(stride) * int64(oneDay))
			all(starts...)()
			for _, name := range topics {
				w.wantDeadlineKept(w.machines[leader.id%nodes].admin(), name, written, c)
			}
			wiped()
			w.eventually("the restart", w.checkHealth)

			// The node with the new disk now leads.
			next := w.machines[leader.id%nodes]
			others := all(restart(w, next), restart(w, w.machines[next.id%nodes]))
			for _, name := range topics {
				w.wantDeadlineKept(leader.admin(), name, written, c)
			}
			others()
			w.eventually("the restart of the others", w.checkHealth)
		}
	})
}

const dailyCustomers = 20

func (w *world) writeCustomers(topics []string, day int, now time.Time) {
	records := []admin.Record{{Key: fmt.Append(nil, day), Value: []byte(`{"deleted":true}`), Timestamp: now}}
	for i := range dailyCustomers {
		records = append(records, admin.Record{Key: fmt.Append(nil, day, i), Value: []byte(`{"email":"a"}`), Timestamp: now})
	}
	for _, name := range topics {
		checked(w.admin().ProduceTo(w.ctx, name, 0, records...))(w)
	}
}

// wantDeadlineKept waits until a policy is not overdue, and checks that no record has changed early or late.
func (w *world) wantDeadlineKept(a *admin.Client, name string, written int, c *calendar) {
	var applied time.Time
	var records []admin.Record
	w.eventually("the deadline of "+name, func() error {
		status, err := a.Compaction(w.ctx, name, 0)
		if err != nil {
			return err
		}
		w.require(status.ProbationEnd.IsZero(), "%s is on probation again", name)
		if d := status.Deadline; d == nil || d.Overdue || d.NextPass.Before(c.now()) {
			return fmt.Errorf("%+v, %+v", status, d)
		}
		polled, err := a.Poll(w.ctx, name, 0, admin.Poll{Strategy: "first", Count: 1000})
		applied, records = status.Deadline.AppliedUntil, polled.Records
		return err
	})
	w.require(c.now().Sub(applied) < oneDay, "%s is applied up to %v, but not overdue", name, applied)
	w.require(len(records) == written, "%s has %d of %d records", name, len(records), written)
	for _, r := range records {
		due, redacted := r.Timestamp.Add(30*oneDay), strings.Contains(string(r.Value), "REDACTED")
		w.require(redacted && due.Before(c.now()) || !redacted && !due.Before(applied),
			"%s has %s from %v, and is applied up to %v", name, r.Value, r.Timestamp, applied)
	}
}
