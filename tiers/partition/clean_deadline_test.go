package partition

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/plugins"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

// redactingPolicy declares that it can replace records.
type redactingPolicy struct{ verdictFunc }

func (p redactingPolicy) OpenCompactor(context.Context, Policy, tiers.TopicPartition, PolicyRole) (Compactor, error) {
	return p, nil
}

func (redactingPolicy) Manifest() plugins.Manifest {
	return plugins.Manifest{Capabilities: []plugins.Capability{plugins.MayReplace}}
}

func dropMarked(rec plugins.Record) (bool, error) { return string(rec.Value) == "drop", nil }

func TestRedactingPolicyRemovesAbortedRecordsOfAnUncompactedTopic(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		earlier := r.tweak
		r.tweak = func(d *Deps) { earlier(d); d.Cleaner.Policies = redactingPolicy{dropMarked} }
		r.config.Compaction.Uncompacted = true
		r.usePolicy(nil)
		r.abortedWrite("a=secret")
		r.write("a=public |")
		r.compact()
		res, err := r.o.Read(r.t.Context(), readAt(0))
		if got := string(res.Records); err != nil || strings.Contains(got, "secret") || !strings.Contains(got, "public") {
			r.t.Fatalf("an uncommitted read returns %q: %v", got, err)
		}
		r.want(2)
	})
}

func TestDeadlineIsKeptOnAnIdleLogOrReported(t *testing.T) {
	onEveryTier(t, func(r *cleanRig) {
		wantDelay := func(want string) {
			time.Sleep(15 * time.Minute)
			status, err := r.o.CompactionStatus(r.t.Context())
			r.must(err)
			counted, err := query(r.t.Context(), r.o, "test", func(s *state) (bool, error) { return s.cleaner.overdue, nil })
			r.must(err)
			if d := status.Deadline; d.Overdue != (want != "") || counted != d.Overdue || !strings.Contains(d.Delay, want) {
				r.t.Fatalf("got %+v, want the delay %q", d, want)
			}
		}
		r.limits.CheckInterval, r.config.Compaction.Deadline = 0, 15*time.Minute
		r.usePolicy(dropMarked)
		r.write("a=1 b=drop")
		wantDelay("")
		r.want(0)

		r.config.Retention.Groups = "billing"
		r.restart()
		r.write("c=drop")
		wantDelay("protected group billing")
		r.want(0, 2)
		r.writeAs(batch.Builder{ProducerID: 1, Transactional: true}, "d=1")
		wantDelay("a transaction is open at offset 3")
	})
}
