package broker

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/control/model"
	"github.com/strandline-io/strandline/gateway/rebuild"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func (r *rig) rejectWrites() {
	r.bucket.Add(memory.Fault{Ops: memory.OpPut, Sticky: true, Err: remote.ErrUnavailable})
}

func (r *rig) wantSegments(want int) {
	r.t.Helper()
	keys := slices.DeleteFunc(r.bucket.Keys("topics/"), func(key string) bool { return !strings.HasSuffix(key, ".log") })
	if len(keys) != want {
		r.t.Fatalf("want %d segments in the bucket, which has %v", want, keys)
	}
}

// wantStartRecorded waits for the retries of a bucket that is back.
func (r *rig) wantStartRecorded(topic control.Topic, want tiers.Offset) {
	r.t.Helper()
	time.Sleep(time.Minute)
	if got := r.bucketStart(topic, 0); got != want {
		r.t.Errorf("the bucket has the log start %d, want %d", got, want)
	}
}

func TestOnlyRetentionOfRemoteSegmentsWaitsForTheBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		n := r.start()
		defer n.end()
		topic := n.create("local", 1, "remote.storage.enable", "false", "retention.ms", "60000")
		n.create("tiered", 1, "retention.ms", "60000")
		n.fill("tiered", 0, 1)
		if _, err := n.append("local", 0, "x"); err != nil {
			t.Fatal(err)
		}
		back := make(chan struct{})
		r.bucket.Add(memory.Fault{Sticky: true, Hold: back})
		time.Sleep(20 * time.Minute)
		local, tiered := n.owner("local", 0), n.owner("tiered", 0)
		if local.View().LogStart != 1 || local.LocalBytes() != 0 || tiered.View().LogStart != 0 {
			t.Errorf("log starts %d and %d, %d bytes on disk", local.View().LogStart, tiered.View().LogStart, local.LocalBytes())
		}
		close(back)
		r.wantStartRecorded(topic, 1)
	})
}

func TestRetentionDoesNotWaitForUploadsThatFail(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			r := newRig(t)
			n := r.start()
			defer n.end()
			topic := n.create("aged", 1, "retention.ms", "60000")
			n.create("sized", 1, "retention.bytes", "1")
			n.create("kept", 1, "local.retention.ms", "60000")
			n.create("held", 1, "retention.ms", "60000", "strandline.legal.hold", "true")
			back := make(chan struct{})
			if hangs {
				r.bucket.Add(memory.Fault{Sticky: true, Hold: back})
			} else {
				r.rejectWrites()
			}
			starts := map[string]tiers.Offset{"aged": 3, "sized": 2, "kept": 0, "held": 0}
			for name := range starts {
				for range 3 {
					_, err := n.append(name, 0, "x")
					if err = cmp.Or(err, n.owner(name, 0).Roll(t.Context())); err != nil {
						t.Fatal(err)
					}
				}
			}
			time.Sleep(20 * time.Minute)
			for name, want := range starts {
				if v := n.owner(name, 0).View(); v.LogStart != want || v.LocalLogStart != want {
					t.Errorf("hangs=%t: %s starts at %d, on disk at %d, want %d", hangs, name, v.LogStart, v.LocalLogStart, want)
				}
			}
			r.bucket.Clear()
			close(back)
			r.wantStartRecorded(topic, 3)
			n.fill("aged", 0, 1)
			if report := r.dryRebuild(); !report.Whole() {
				t.Errorf("hangs=%t: %+v", hangs, report)
			}
		})
	}
}

func (r *rig) dryRebuild() rebuild.Report {
	r.t.Helper()
	report, err := rebuild.Run(r.t.Context(), r.bucket, model.New(model.Options{}),
		rebuild.Options{Node: 1, Now: time.Now, Log: r.log, DryRun: true})
	if err != nil {
		r.t.Fatal(err)
	}
	return report
}

func TestTrimFreesSpaceInAFullBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		n := r.start()
		defer n.end()
		topic := n.create("orders", 1)
		for range 3 {
			n.fill("orders", 0, 2)
		}
		r.rejectWrites()
		_, err := n.Trim(t.Context(), "orders", 0, Trim{To: new(tiers.Offset(4))})
		wantKind(t, "a plain trim", err, tiers.RemoteUnavailable)
		if text := err.Error(); strings.Count(text, "log start") != 1 || strings.Contains(text, "cluster/") {
			t.Errorf("the error repeats its operation or names an object: %s", text)
		}
		r.wantSegments(3)
		out, err := n.Trim(t.Context(), "orders", 0, Trim{To: new(tiers.Offset(3)), FreeSpace: true})
		if err != nil || out.Offset != 3 || out.Freed.Bytes == 0 || out.Freed.Recorded {
			t.Fatalf("%+v, %v", out, err)
		}
		r.wantSegments(2)
		r.bucket.Clear()
		r.wantStartRecorded(topic, 4)
	})
}

func TestDeletionFreesSpaceInAFullBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		n := r.start()
		defer n.end()
		var ids []tiers.TopicID
		for _, name := range []string{"tried", "untried", "kept"} {
			ids = append(ids, n.create(name, 1).ID)
			n.fill(name, 0, 2)
		}
		r.rejectWrites()
		wantKind(t, "a plain deletion", n.DeleteTopic(t.Context(), ids[0]), tiers.RemoteUnavailable)
		for i, id := range []tiers.TopicID{ids[1], ids[0]} {
			if freed, err := n.DeleteTopicToFreeSpace(t.Context(), id); err != nil || freed.Bytes == 0 || freed.Recorded {
				t.Fatalf("%+v, %v", freed, err)
			}
			r.wantSegments(2 - i)
		}
		for _, name := range []string{"tried", "untried"} {
			_, err := n.append(name, 0, "late")
			wantKind(t, "a write after the deletion", err, tiers.UnknownTopicOrPartition, "deleted")
		}
		r.bucket.Clear()
		time.Sleep(time.Minute)
		if topics := n.Catalog().Topics(); len(topics) != 1 {
			t.Errorf("%d topics remain", len(topics))
		}
		r.wantSegments(1)
		freed, err := n.DeleteTopicToFreeSpace(t.Context(), ids[2])
		if err != nil || !freed.Recorded || len(n.Catalog().Topics()) > 0 {
			t.Errorf("with room in the bucket: %+v, %v", freed, err)
		}
	})
}

func TestFreeingSpaceNeedsTheClaimAndNoHold(t *testing.T) {
	for name, obstacle := range map[string]func(*rig, *node){
		"unreadable claim": func(r *rig, _ *node) {
			r.bucket.Add(memory.Fault{Key: "cluster/claim", Sticky: true, Err: remote.ErrUnavailable})
		},
		"hold that the bucket has not recorded": func(r *rig, n *node) {
			err := n.AlterConfigs(r.t.Context(), "orders", setting("strandline.legal.hold", new("true")), false, false)
			wantKind(r.t, "hold", err, tiers.RemoteUnavailable)
		},
	} {
		bubble.Test(t, func(t *testing.T) {
			r := newRig(t)
			n := r.start()
			defer n.end()
			topic := n.create("orders", 1)
			n.fill("orders", 0, 2)
			r.rejectWrites()
			obstacle(r, n)
			_, trimErr := n.Trim(t.Context(), "orders", 0, Trim{To: new(tiers.NoOffset), FreeSpace: true})
			_, deleteErr := n.DeleteTopicToFreeSpace(t.Context(), topic.ID)
			if trimErr == nil || deleteErr == nil || n.rowStart(topic, 0) != 0 {
				t.Errorf("%s: trim: %v; deletion: %v", name, trimErr, deleteErr)
			}
			r.wantSegments(1)
			r.bucket.Clear()
		})
	}
}

// The segments are newer than the snapshot, so only their objects show that the offsets were assigned.
func TestRebuildReportsTheOffsetsOfAnUnrecordedDeletion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		n := r.start()
		defer n.end()
		freed := map[string]tiers.Offset{"deleted": 4, "emptied": 4, "trimmed": 2}
		for name := range freed {
			n.create(name, 1)
			n.fill(name, 0, 2)
			n.fill(name, 0, 2)
		}
		r.rejectWrites()
		for name, end := range freed {
			var err error
			if name == "deleted" {
				topic, _ := n.Catalog().Topic(name)
				_, err = n.DeleteTopicToFreeSpace(t.Context(), topic.ID)
			} else {
				_, err = n.Trim(t.Context(), name, 0, Trim{To: &end, FreeSpace: true})
			}
			if err != nil {
				t.Fatal(name, err)
			}
		}
		time.Sleep(10 * time.Minute) // the ordinary deletion must wait for the bucket
		report := r.dryRebuild()
		if report.Whole() || len(report.Partitions) != len(freed) {
			t.Fatalf("%+v", report)
		}
		for _, p := range report.Partitions {
			if p.LogEnd != 4 || !slices.Equal(p.Gaps, []rebuild.Gap{{End: freed[p.Topic]}}) {
				t.Errorf("%s ends at %d, with the gaps %v", p.Topic, p.LogEnd, p.Gaps)
			}
		}
		r.bucket.Clear()
		time.Sleep(10 * time.Minute)
		if keys := r.bucket.Keys("topics/"); len(keys) != 2 {
			t.Errorf("want the objects of one segment, got %v", keys)
		}
	})
}
