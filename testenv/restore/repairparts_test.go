package restore

// Repairs from a backup that has the lost records in other objects than the bucket had.

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/importer"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/remote"
)

// inWAL returns a node whose topic "t" has some pairs of records, all of them in the WAL.
func inWAL(t *testing.T, pairs int) *site {
	t.Helper()
	t.Parallel()
	s := start(t, forever)
	s.CreateTopic("t", 1, settings{"diskless.enable": "true"})
	s.settle()
	for range pairs {
		s.write("t")
	}
	return s
}

// leaveOnlySegments uploads "t", and waits until neither the disk nor the WAL has its records.
func (s *site) leaveOnlySegments() {
	s.t.Helper()
	s.evict("t")
	await.True(s.t, "the release of the WAL", func() bool {
		v := s.owner("t").View()
		return v.WAL.Start == v.LogEnd
	})
}

// lose deletes objects, and restarts the node, which empties its cache.
func (s *site) lose(keys ...string) {
	s.t.Helper()
	s.Shutdown()
	must(s.t, s.Bucket.Delete(s.t.Context(), keys...))
	s.open(forever, s.FS, s.Bucket)
}

func (s *site) unreadable() []client.Unreadable {
	s.t.Helper()
	found, err := s.Admin().Verify(s.t.Context(), "t", 0, client.Verify{Deep: true})
	must(s.t, err)
	return found.Unreadable
}

// repairAll is `bucket copy --repair`. It checks what stays unreadable, and returns the reasons.
func (s *site) repairAll(from remote.Bucket, wantLeft ...string) error {
	s.t.Helper()
	repair, err := importer.NewRepair(s.t.Context(), s.Admin(), from)
	must(s.t, err)
	lost := s.unreadable()
	if len(lost) == 0 {
		s.t.Fatal("nothing is unreadable")
	}
	_, failures := repair.Segments(s.t.Context(), tiers.TopicPartition{Topic: "t"}, lost, func(string) {})
	var left []string
	for _, u := range s.unreadable() {
		left = append(left, fmt.Sprintf("[%d,%d)", u.From, u.End))
	}
	if !slices.Equal(left, wantLeft) {
		s.t.Fatalf("%q is unreadable, want %q; the repair said %q", left, wantLeft, failures)
	}
	return errors.Join(failures...)
}

// acceptLoss waits for the checks that follow a recovery.
func (s *site) acceptLoss(topic string) {
	s.t.Helper()
	await.Success(s.t, "the accepted loss", func() error { return s.Admin().Reopen(s.t.Context(), topic, 0, true) })
}

func TestRepairRestoresASegmentFromTheWALOfABackup(t *testing.T) {
	s := inWAL(t, 1)
	s.leaveOnlySegments()
	s.write("t")
	s.write("t")
	want, target := s.contents("t"), s.backUp()
	s.leaveOnlySegments()
	s.lose(s.Bucket.Keys(remote.TopicsPrefix)...)
	must(t, s.repairAll(target))
	s.wantContents("t", want)
	s.wantRebuildable("t")
}

func TestRepairRestoresLostObjectsOfTheWAL(t *testing.T) {
	s := inWAL(t, 3)
	want, target := s.contents("t"), s.backUp()
	s.keepOnlyDatabase()
	must(t, s.Bucket.Delete(t.Context(), s.Bucket.Keys("wal/data/")...))
	s.open(forever, s.FS, s.Bucket)
	must(t, s.repairAll(target))
	s.wantContents("t", want)
	s.wantRebuildable("t")
}

func TestRepairRestoresThePartOfAMergedSegment(t *testing.T) {
	t.Parallel()
	s := start(t, forever)
	s.fill("t", nil)
	want, target := s.contents("t"), s.backUp()
	s.write("t")
	s.evict("t")
	_, err := s.Admin().Merge(t.Context(), "t", 0)
	must(t, err)
	await.True(t, "the deletion of the sources", func() bool {
		s.clean()
		return len(s.Bucket.Keys(remote.TopicsPrefix)) == 2
	})
	s.lose(s.Bucket.Keys(remote.TopicsPrefix)...)
	wantError(t, s.repairAll(target, "[2,4)"), "lacks offsets [2,4)")
	s.acceptLoss("t")
	s.wantContents("t", want)
}

func TestRepairLeavesOutTheRecordsWhoseLossWasAccepted(t *testing.T) {
	for name, left := range map[string][]string{"the whole segment": nil, "a part": {"[6,8)"}} {
		t.Run(name, func(t *testing.T) {
			s := inWAL(t, 3)
			all, target := s.contents("t"), s.backUp()
			if left != nil {
				s.write("t")
			}
			s.leaveOnlySegments()
			key := s.Bucket.Keys(remote.TopicsPrefix)[0]
			content, _ := s.Bucket.Bytes(key)
			s.put(key, bytes.ReplaceAll(content, []byte("<<t 2>>"), []byte("<<bad>>")))
			s.lose()
			s.unreadable()
			s.acceptLoss("t")
			await.True(t, "the deletion of the corrupt segment", func() bool {
				s.clean()
				return !slices.Contains(s.Bucket.Keys(remote.TopicsPrefix), key)
			})

			s.lose(s.Bucket.Keys(remote.TopicsPrefix)...)
			if err := s.repairAll(target, left...); err != nil {
				wantError(t, err, "lacks offsets [6,8)")
			}
			s.acceptLoss("t")
			s.wantContents("t", slices.Delete(all, 2, 4))
		})
	}
}

func TestRepairExposesNoRecordOfATransactionThatDidNotCommit(t *testing.T) {
	for name, abortedBeforeRound := range map[string]bool{"its marker is restored": true, "its marker is lost": false} {
		t.Run(name, func(t *testing.T) {
			s := inWAL(t, 1)
			want := s.contents("t")
			c := s.kafka(kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"))
			must(t, c.BeginTransaction())
			must(t, c.ProduceSync(t.Context(), kgo.StringRecord("aborted")).FirstErr())
			target, left := s.backUp(), "[3,6)"
			must(t, c.EndTransaction(t.Context(), kgo.TryAbort))
			await.True(t, "the marker", func() bool { return s.owner("t").View().LastStable == 4 })
			if abortedBeforeRound {
				target, left = s.backUp(), "[4,6)"
			}
			s.written["t"] += 2
			s.write("t")
			s.leaveOnlySegments()
			s.lose(s.Bucket.Keys(remote.TopicsPrefix)...)
			wantError(t, s.repairAll(target, left), "lacks offsets "+left)
			got, _ := s.Admin().Poll(t.Context(), "t", 0, client.Poll{Strategy: "first"}) // it may stop at the gap
			if len(got.Records) > len(want) {
				t.Errorf("a consumer reads %+v", got.Records)
			}
			s.acceptLoss("t")
			s.wantContents("t", want)
		})
	}
}
