package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// write appends the records [from, to) in batches of five.
func (s *site) write(from, to int) {
	s.t.Helper()
	for ; from < to; from += 5 {
		if got := s.send(from); got != tiers.Offset(from) {
			s.t.Fatalf("record %d got offset %d", from, got)
		}
	}
}

// send appends five records of an idempotent producer, and returns the offset of the first.
func (s *site) send(sequence int) tiers.Offset {
	s.t.Helper()
	var records []batch.Record
	for i := range 5 {
		records = append(records, batch.Record{Offset: tiers.Offset(i), Timestamp: time.Now().UnixMilli(), Key: fmt.Append(nil, sequence+i), Value: make([]byte, 100)})
	}
	b, err := batch.Builder{ProducerID: 7, BaseSequence: int32(sequence)}.Build(records)
	s.must(err)
	res, err := mustOwner(s.t, s.Node).Append(s.t.Context(), partition.AppendRequest{Batch: b})
	s.must(err)
	return res.Base
}

// upload writes and uploads segments of ten records.
func (s *site) upload(segments int) {
	for i := range segments {
		s.write(10*i, 10*i+10)
		copyOrders(s.t, s.Node)
	}
}

// key returns the key of an object of the segment that starts at base.
func (s *site) key(base int, suffix string) string {
	s.t.Helper()
	for o, err := range s.objects.List(s.t.Context(), remote.ListOptions{Prefix: remote.TopicsPrefix}) {
		s.must(err)
		if strings.Contains(o.Key, fmt.Sprintf("/%020d-", base)) && strings.HasSuffix(o.Key, suffix) {
			return o.Key
		}
	}
	s.t.Fatalf("no %s object at %d", suffix, base)
	return ""
}

func (s *site) removeObject(base int, suffix string) {
	s.must(s.objects.Delete(s.t.Context(), s.key(base, suffix)))
}

// corruptObject flips a bit, which in a records object is in the first batch.
func (s *site) corruptObject(base int, suffix string) {
	key := s.key(base, suffix)
	r, _, err := s.objects.Get(s.t.Context(), key, remote.Range{})
	s.must(err)
	b, err := io.ReadAll(r)
	s.must(errors.Join(err, r.Close()))
	b[100] ^= 1
	_, err = s.objects.Put(s.t.Context(), key, remote.BytesBody(b), remote.PutOptions{})
	s.must(err)
}

func (s *site) editSegment(base int, edit func(f fsys.File, size int64) error) {
	f, err := s.disk.OpenFile(s.segmentPath(base), os.O_RDWR, 0)
	s.must(err)
	st, err := f.Stat()
	s.must(err)
	s.must(errors.Join(edit(f, st.Size()), f.Close()))
}

func (s *site) corruptSegment(base int) {
	s.editSegment(base, func(f fsys.File, _ int64) error {
		_, err := f.WriteAt([]byte{0xff}, 100)
		return err
	})
}

func (s *site) kill() {
	s.disk, s.objects = killed(s.disk, s.objects)
	stopNode(s.t, s.Node)
}

func (s *site) read(from int) error {
	_, err := mustOwner(s.t, s.Node).Read(s.t.Context(), partition.ReadRequest{From: tiers.Offset(from), CurrentEpoch: tiers.NoEpoch, FetchedEpoch: tiers.NoEpoch, MaxBytes: 1 << 20})
	return err
}

// wantUnreadable checks that reads stop at [from, end), and that every report shows that range.
func (s *site) wantUnreadable(from, end int) {
	s.t.Helper()
	if s.read(from) == nil {
		s.t.Errorf("a read of offset %d succeeded", from)
	}
	s.wantReported(from, end)
}

func (s *site) wantReported(from, end int) {
	s.t.Helper()
	health, err := s.api.Ready(s.t.Context())
	s.must(err)
	x, err := s.api.Explain(s.t.Context(), "orders", 0)
	s.must(err)
	listed := slices.ContainsFunc(x.Segments, func(g client.Segment) bool {
		return g.State == "unreadable" && g.Base == int64(from) && g.Next == int64(end)
	})
	if !listed || !strings.Contains(fmt.Sprint(health.Warnings), fmt.Sprintf("offsets [%d,%d) of orders", from, end)) || s.metric("strandline_unreadable_ranges") != 1 {
		s.t.Errorf("[%d,%d) is not reported: %v\n%+v", from, end, health.Warnings, x.Segments)
	}
}

// wantRecords checks that a Kafka consumer gets [0, end) without [lostFrom, lostEnd).
func (s *site) wantRecords(end, lostFrom, lostEnd int) {
	s.t.Helper()
	cl := kafkaClient(s.t, s.Node, kgo.ConsumeTopics("orders"))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), 30*time.Second)
	defer cancel()
	for next := 0; next < end; {
		fetches := cl.PollFetches(ctx)
		s.must(fetches.Err())
		for _, r := range fetches.Records() {
			if next == lostFrom {
				next = lostEnd
			}
			if r.Offset != int64(next) || string(r.Key) != fmt.Sprint(next) {
				s.t.Fatalf("got record %s at offset %d, want %d", r.Key, r.Offset, next)
			}
			next++
		}
	}
	if damage := s.Broker().Damage(); len(damage) > 0 {
		s.t.Errorf("damage remains: %+v", damage)
	}
}

// wantNormalService appends after end, and reads the log before and after a rebuild.
func (s *site) wantNormalService(end, lostFrom, lostEnd int) {
	s.t.Helper()
	produce(s.t, s.Node, end, end+5)
	copyOrders(s.t, s.Node)
	s.wantRecords(end+5, lostFrom, lostEnd)
	if rep := s.rebuild(false); !rep.Whole() {
		s.t.Errorf("the rebuild reports a loss: %+v", rep.Partitions)
	}
	s.wantRecords(end+5, lostFrom, lostEnd)
}

func (s *site) acceptLoss() error { return s.api.Reopen(s.t.Context(), "orders", 0, true) }

func (s *site) verify(deep bool) client.Verified {
	s.t.Helper()
	v, err := s.api.Verify(s.t.Context(), "orders", 0, client.Verify{Deep: deep})
	s.must(err)
	return v
}

func objectFirst(c *Config) { c.Topics.Defaults["diskless.enable"] = "true" }

func TestRebuildRegeneratesSegmentMetadata(t *testing.T) {
	for _, bases := range [][]int{{30}, {0, 10, 20, 30, 40, 50}} {
		for _, inSnapshot := range []bool{true, false} {
			t.Run(fmt.Sprint(bases, inSnapshot), func(t *testing.T) {
				s := newSite(t)
				s.upload(6)
				if !inSnapshot {
					s.kill()
				}
				for i, base := range bases {
					[]func(int, string){s.removeObject, s.corruptObject}[i%2](base, ".meta")
				}
				if rep := s.rebuild(false); !rep.Whole() {
					t.Fatalf("%+v", rep.Partitions)
				}
				s.write(55, 60) // a retry
				s.wantNormalService(60, 0, 0)
			})
		}
	}
}

// A directory bucket detects a truncated file itself, and fails even a Stat of it.
func TestRebuildRegeneratesTruncatedMetadataFile(t *testing.T) {
	c, dir := testConfig(t), t.TempDir()
	c.Bucket = "dir:" + dir
	n := startNode(t, c, Deps{})
	produce(t, n, 0, 10)
	stopNode(t, n)
	files, err := filepath.Glob(dir + "/*/topics/*/*/*/*.meta")
	if err != nil || len(files) != 1 || os.Truncate(files[0], 100) != nil {
		t.Fatal(files, err)
	}
	c.DataDir = t.TempDir()
	if rep, err := Rebuild(t.Context(), c, RebuildDeps{}); err != nil || !rep.Whole() {
		t.Fatalf("%+v, %v", rep.Partitions, err)
	}
	consume(t, startNode(t, c, Deps{}), 10)
}

func TestRebuildLosesOnlyTheMissingSegment(t *testing.T) {
	for _, base := range []int{0, 10, 20} {
		for _, duringRebuild := range []bool{false, true} {
			t.Run(fmt.Sprint(base, duringRebuild), func(t *testing.T) {
				s := newSite(t)
				s.upload(3)
				s.removeObject(base, ".log")
				if s.rebuild(duringRebuild).Whole() {
					t.Error("the rebuild reports no loss")
				}
				if !duringRebuild {
					s.wantReported(base, base+10)
					s.wantUnreadable(base, base+10)
					s.must(errors.Join(s.read((base+10)%30), s.read((base+20)%30), s.acceptLoss()))
				}
				s.wantNormalService(30, base, base+10)
			})
		}
	}
}

func TestTruncatedLogServesAfterAcceptedLoss(t *testing.T) {
	s := newSite(t)
	s.write(0, 15)
	s.must(s.Node.disk.Checkpoint())
	s.kill()
	s.editSegment(0, func(f fsys.File, size int64) error { return f.Truncate(size - 7) })
	s.start()
	s.wantReported(10, 15)
	produce(t, s.Node, 15, 20)
	s.must(s.api.Roll(t.Context(), "orders", 0))
	await.True(t, "the upload of the next segment", func() bool {
		_ = s.api.Copy(t.Context(), "orders", 0, true) // fails for the corrupt segment, and ends the backoff
		return mustOwner(t, s.Node).RemoteBytes() > 0
	})
	s.verify(true)
	s.wantUnreadable(10, 15)
	s.wantLogged("offsets is unreadable", 1)
	s.must(s.acceptLoss())
	s.wantNormalService(20, 10, 15)
}

func TestAcceptLossKeepsIntactBatches(t *testing.T) {
	remoteOnly := func(s *site) { s.must(s.evict()); s.corruptObject(10, ".log"); s.wantUnreadable(10, 20) }
	for name, tc := range map[string]struct {
		config []func(*Config)
		damage func(*site)
		lost   int
	}{
		"remote": {nil, remoteOnly, 10},
		"object-first": {[]func(*Config){objectFirst}, func(s *site) {
			await.True(s.t, "pruning", func() bool { return mustOwner(s.t, s.Node).View().WAL.Start == 30 })
			remoteOnly(s)
		}, 10},
		"active":     {nil, func(s *site) { s.corruptSegment(30); s.wantUnreadable(30, 35) }, 30},
		"both tiers": {nil, func(s *site) { s.corruptSegment(10); s.removeObject(10, ".log") }, 10},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, tc.config...)
			s.upload(3)
			s.write(30, 40)
			tc.damage(s)
			if v := s.verify(true); len(v.Repairs) > 0 || len(v.Unreadable) == 0 {
				t.Fatalf("verify must not give up records: %+v", v)
			}
			s.must(s.api.AlterConfigs(t.Context(), "orders", map[string]*string{"strandline.legal.hold": new("true")}))
			if s.acceptLoss() == nil {
				t.Error("a loss was accepted on legal hold")
			}
			s.must(s.api.AlterConfigs(t.Context(), "orders", map[string]*string{"strandline.legal.hold": nil}))
			s.must(s.acceptLoss())
			s.wantNormalService(40, tc.lost, tc.lost+5)
		})
	}
}

func TestVerifyRepairsFromAnotherCopy(t *testing.T) {
	for name, tc := range map[string]struct {
		config []func(*Config)
		deep   bool
		damage func(*site)
	}{
		"missing records":  {nil, false, func(s *site) { s.removeObject(10, ".log") }},
		"missing metadata": {nil, false, func(s *site) { s.must(s.evict()); s.removeObject(10, ".meta") }},
		"corrupt object":   {nil, true, func(s *site) { s.corruptObject(10, ".log") }},
		"corrupt file":     {nil, true, func(s *site) { s.corruptSegment(10) }},
		"corrupt copy of the WAL": {[]func(*Config){objectFirst}, true, func(s *site) {
			await.True(s.t, "consolidation", func() bool { return mustOwner(s.t, s.Node).View().LocalLogEnd == 40 })
			s.corruptSegment(30)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, tc.config...)
			s.upload(3)
			s.write(30, 40)
			tc.damage(s)
			if v := s.verify(tc.deep); len(v.Repairs) != 1 || len(v.Unreadable) > 0 {
				t.Fatalf("%+v", v)
			}
			if v := s.verify(true); len(v.Repairs)+len(v.Unreadable) > 0 {
				t.Fatalf("after the repair: %+v", v)
			}
			s.wantNormalService(40, 0, 0)
		})
	}
}

func TestVerifyPages(t *testing.T) {
	s := newSite(t)
	s.upload(51)
	first := s.verify(true)
	second, err := s.api.Verify(t.Context(), "orders", 0, client.Verify{From: first.Next, Deep: true})
	if err != nil || first.Next != 500 || second.Next != -1 || first.Segments+second.Segments != 102 {
		t.Errorf("%+v, then %+v, %v", first, second, err)
	}
}

// S3 responds to a GET of an archived object with 403 InvalidObjectState, and to a HEAD with 200.
func TestArchivedObjectIsReportedAndNeverGivenUp(t *testing.T) {
	s := newSite(t)
	s.upload(2)
	archived := memory.Fault{Ops: memory.OpRead, Key: s.key(0, ".log"), Sticky: true, Err: remote.ErrDenied}
	s.objects.Add(archived)
	if err := s.evict(); err == nil || s.describe().LocalLogStart != 0 {
		t.Fatalf("the local copy was not kept: %v", err)
	}
	s.wantReported(0, 10)
	s.objects.Clear()
	s.must(s.evict())
	s.objects.Add(archived)
	s.wantUnreadable(0, 10)
	s.wantLogged("offsets is unreadable", 2)
	if s.acceptLoss() == nil {
		t.Error("an archived segment was given up")
	}
	s.objects.Clear()
	s.verify(false)
	s.wantRecords(20, 0, 0)
}

func TestProducerStateSurvivesTrimAndRebuild(t *testing.T) {
	for _, end := range []int{10, 15} { // with and without records that are lost with the disk
		s := newSite(t, func(c *Config) { c.Topics.Defaults["file.delete.delay.ms"] = "0" })
		s.upload(1)
		s.write(10, end)
		o := mustOwner(t, s.Node)
		_, err := o.DeleteRecords(t.Context(), 10)
		s.must(errors.Join(err, o.Retain(t.Context())))
		s.kill()
		s.rebuild(false)
		s.write(5, 15) // a retry, then the next batch
	}
}
