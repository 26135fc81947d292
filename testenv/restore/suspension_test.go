package restore

import (
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
)

var keepAll = settings{"retention.ms": "-1"}

func TestLostDefaultsSuspendDeletionUntilItIsResumed(t *testing.T) {
	t.Parallel()
	s := start(t, keepAll)
	s.fill("inherited", nil)
	s.fill("own", settings{"retention.ms": "86400000"})
	s, report := s.restore(s.Bucket.Clone(), nil, gateway.RebuildDeps{})
	if !report.Whole() || !suspended(report, "inherited") || suspended(report, "own") {
		t.Fatal(text(report))
	}
	s, _ = s.restore(s.Bucket.Clone(), nil, gateway.RebuildDeps{}) // the bucket now records the wrong defaults
	s.fill("new", nil)
	s.age(nil)
	s.wantKept("inherited", true)
	s.wantKept("own", false)
	s.wantKept("new", false)

	ready, err := s.Admin().Ready(t.Context())
	must(t, err)
	status, err := s.Admin().Cluster(t.Context())
	must(t, err)
	metrics, err := s.Admin().Metrics(t.Context())
	must(t, err)
	for _, shown := range []string{strings.Join(ready.Warnings, " "), status.DeletionSuspended} {
		if !strings.Contains(shown, `retention.ms ("604800000" instead of "-1")`) ||
			!strings.Contains(shown, "strandline topic resume-deletion") {
			t.Errorf("the cause or the remedy is missing from %q", shown)
		}
	}
	if ready.Status != "ok" || !strings.Contains(metrics, "strandline_deletion_suspended_topics 1\n") {
		t.Errorf("readiness is %s, or the metric is not 1", ready.Status)
	}
	for _, checkOnly := range []bool{true, false} {
		out, err := s.Admin().ResumeDeletion(t.Context(), client.ResumeDeletion{All: true, CheckOnly: checkOnly})
		if err != nil || len(out.Topics) != 1 || len(out.Topics[0].Effects) != 1 {
			t.Fatal(out, err)
		}
		s.clean()
		s.wantKept("inherited", checkOnly)
	}
	if _, report := s.restore(s.Bucket.Clone(), nil, gateway.RebuildDeps{}); len(report.Suspended) > 0 {
		t.Error("the suspension returned:", report.Suspended)
	}
}

func TestChangingADefaultAfterARestoreDeletesAsBefore(t *testing.T) {
	t.Parallel()
	s := start(t, keepAll)
	s.fill("inherited", nil)
	s, _ = s.restore(s.Bucket.Clone(), keepAll, gateway.RebuildDeps{})
	s.age(nil)
	s.age(nil) // the shortened default has left trash
	s.awaitNoObjects("trash/")
	s.wantKept("inherited", false)
}

func TestCopyWithoutSnapshotsIsNotWholeAndExpiresNothing(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("held", settings{"retention.ms": "-1", "strandline.legal.hold": "true"})
	b := s.Bucket.Clone()
	must(t, b.Delete(t.Context(), append(b.Keys("cluster/snapshot/"), b.Keys("cluster/change/")...)...))
	explicit := settings{"retention.ms": "604800000", "cleanup.policy": "delete", "strandline.legal.hold": "false"}
	for range 2 { // the second rebuild finds the snapshots of the first
		restored, report := s.restore(b, explicit, gateway.RebuildDeps{})
		if report.Whole() || strings.Contains(text(report), "nothing is missing") {
			t.Error(text(report))
		}
		restored.age(explicit)
		restored.wantKept("held", true)
		s, b = restored, b.Clone()
	}
}

func TestSuspensionStopsCompactionAndTheSweepButNotEviction(t *testing.T) {
	t.Parallel()
	original := start(t, nil)
	original.fill("compacted", settings{"cleanup.policy": "compact", "local.retention.bytes": "0"})
	b := original.Bucket.Clone()
	s, _ := original.restore(b, nil, gateway.RebuildDeps{Bucket: elsewhere{b}})
	s.write("compacted")
	s.upload("compacted")
	_, err := s.Admin().Compact(t.Context(), "compacted", 0)
	if err == nil || !strings.Contains(err.Error(), "resume-deletion") {
		t.Error("compaction:", err)
	}
	original.fill("replicated", nil)
	s.ahead.Add(int64(2 * time.Hour))
	transfer(t, b, original.Bucket, original.Bucket.Keys("topics/")...)
	s.age(nil)
	if !recordsIn(b)[record{"replicated", 0}] {
		t.Error("the sweep deleted a segment that arrived after the rebuild")
	}
	swept, _, err := s.Admin().LastSweep(t.Context())
	must(t, err)
	if swept.Error != "" || swept.Orphans.Count > 0 || swept.Unknown.Count == 0 {
		t.Errorf("the sweep has not reported that segment as unknown: %+v", swept)
	}
	o, err := s.Broker().Owner("compacted", 0)
	must(t, err)
	if v := o.View(); v.LogStart != 0 || v.LocalLogStart != 4 {
		t.Errorf("the log starts at %d, and on disk at %d", v.LogStart, v.LocalLogStart)
	}
}

func TestSuspendedRetentionPolicyExpiresNothing(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	s.fill("t", settings{
		"strandline.retention.policy": "builtin:tiered-age", "strandline.retention.policy.grace.ms": "0",
		"strandline.retention.policy.config": `{"drop_local_ms":0,"expire_ms":86400000}`,
	})
	b := s.Bucket.Clone()
	s, _ = s.restore(b, nil, gateway.RebuildDeps{Bucket: elsewhere{b}})
	s.age(nil)
	for range 4 { // outlasts the policy's probation, and its limit for the first hour
		s.ahead.Add(int64(time.Hour))
		s.clean()
	}
	s.wantKept("t", true)
	_, err := s.Admin().ResumeDeletion(t.Context(), client.ResumeDeletion{Topics: []string{"t"}})
	must(t, err)
	s.clean()
	s.wantKept("t", false)
}
