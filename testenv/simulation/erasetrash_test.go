package simulation

// Erasures from the trash, with timing that a story's line cannot express.

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/internal/secrets"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func directedStory(t *testing.T, middle func(*story)) {
	t.Helper()
	if s, err := tellWith(t, plot{size: "single", kind: "classic"}, middle); err != nil {
		reportViolation(t, err, s.log, t.Name())
	}
}

func TestRewriteOfTheTrashSurvivesEachFailedWrite(t *testing.T) {
	for name, f := range map[string]memory.Fault{
		"records":         {Ops: memory.OpPut, Key: ".log"},
		"metadata":        {Ops: memory.OpPut, Key: ".meta"},
		"first manifest":  {Ops: memory.OpPut, Key: "trash/"},
		"second manifest": {Ops: memory.OpPut, Key: "trash/", Skip: 1},
		"deletion":        {Ops: memory.OpDelete, Key: remote.TopicsPrefix},
	} {
		for _, f.Applied = range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", applied=", f.Applied), func(t *testing.T) {
				directedStory(t, func(s *story) {
					s.take("trim")
					s.deleteTopic() // its manifest names the same segment
					s.awaitDeletions()
					f.Sticky, f.Err = true, remote.ErrUnavailable
					s.bucket.Add(f)
					s.take("erase", "wait")
					s.require(f.Applied || s.noteErasures() != nil, "the request has ended despite the fault")
					s.crashNodes(s.machines...)
					s.bucket.Clear()
					s.startNodes(s.machines...)
				})
			})
		}
	}
}

// The removal has chosen its segments, and waits at its manifest while the request does all that it can.
func TestRemovalThatSpansAnErasureCanBeUndone(t *testing.T) {
	for name, remove := range map[string]func(*story){
		"trim":     func(s *story) { s.trimAllBut(1, false) },
		"trim-all": func(s *story) { s.trimAllBut(0, false) },
		"purge":    func(s *story) { s.purge(false) },
		"delete":   (*story).deleteTopic,
		"expiry":   (*story).shortenRetention,
	} {
		for moment, late := range map[string]bool{"before the manifest": false, "after the manifest": true} {
			t.Run(name+" "+moment, func(t *testing.T) {
				directedStory(t, func(s *story) { eraseDuring(s, remove, late) })
			})
		}
	}
}

func eraseDuring(s *story, remove func(*story), late bool) {
	hold, reached := make(chan struct{}), make(chan memory.Call, 1)
	accepted, key := make(chan string, 1), s.facts[0].key
	s.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "trash/", Hold: hold, Late: late, Reached: reached})
	s.tasks.Go(func() {
		select {
		case <-reached:
		case <-s.ctx.Done():
		}
		e, _ := s.admin().StartErase(s.ctx, storyTopic, strings.NewReader(key), admin.EraseOptions{})
		s.sleep(5 * time.Second) // longer than the leader keeps a replaced segment
		close(hold)
		accepted <- e.ID // noteErasures reports an empty one
	})
	covered := s.erase(key)
	remove(s)
	s.erasures[<-accepted] = covered
}

func TestErasureOutlastsARemovalThatHasFailed(t *testing.T) {
	directedStory(t, func(s *story) {
		s.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: "trash/", Applied: true, Sticky: true, Err: remote.ErrUnavailable})
		_, err := s.admin().Trim(s.ctx, storyTopic, 0, admin.Trim{To: new(admin.Position(2)), Confirm: true})
		s.require(err != nil, "the trim has succeeded despite the fault")
		s.bucket.Clear()
		s.take("erase", "wait")
		s.require(s.noteErasures() != nil, "the request has not waited for the trim")
		s.sleep(trashLapse)
		s.must(s.noteErasures())
	})
}

// trashLapse is how long a failed removal may delay a request (docs/guide/erasing.md).
const trashLapse = 150 * time.Second

// Only b's active segment has the trimmed record together with live ones, and b uploads it after the rewrite.
func TestErasureCoversTheUploadOfALaterLeader(t *testing.T) {
	const ana, bob = `{"id":"ana"}`, `{"id":"bob"}`
	for _, trimmed := range []bool{false, true} {
		t.Run(fmt.Sprint("trimmed again=", trimmed), func(t *testing.T) {
			directed(t, func(w *world, a, b, c *machine) {
				p := w.createOn("t", settings{
					"file.delete.delay.ms": "0", "min.insync.replicas": "1", "strandline.undo.ms": "86400000",
				}, a, b)
				trim := func(to admin.Position) {
					checked(c.admin().Trim(w.ctx, "t", 0, admin.Trim{To: &to, Confirm: true}))(w)
				}
				w.produce(p, ana)
				w.uploadAll(p, 1)
				w.produce(p, bob)
				trim(1)
				w.stopNodes(b)
				id := eraseAna(w, c)
				w.sleep(time.Minute)
				w.produce(p, bob)
				held, release := context.WithCancel(w.ctx)
				defer release()
				w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: remote.TopicsPrefix, Sticky: true, Hold: held.Done()})
				w.startNodes(b)
				w.elect(p, b)
				release()
				w.uploadAll(p, 3)
				if trimmed {
					trim(3)
				}
				w.equal(w.awaitReceipt(id, admin.EraseReceipt.Ended).State, admin.EraseComplete)
				w.wantNowhere(`"ana"`)
			})
		})
	}
}

// The upload of a paused or failed leader arrives after the request has searched the bucket.
func TestErasureCoversTheLateUploadOfANodeThatItAwaits(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"file.delete.delay.ms": "0", "min.insync.replicas": "1"}, a, b)
		w.produce(p, `{"id":"ana"}`, `{"id":"bob"}`)
		held, release := context.WithCancel(w.ctx)
		defer release()
		hits := w.bucket.Add(memory.Fault{Ops: memory.OpPut, Key: ".log", Adrift: true, Hold: held.Done()})
		w.must(w.awaitLeader(p).Roll(w.ctx))
		w.await("the upload", func() bool { return hits() > 0 })
		w.crashNodes(a)
		w.awaitInSync(p, b)
		id := eraseAna(w, c)
		w.sleep(time.Minute)
		w.equal(secrets.InBucket(w.bucket, []byte(`"ana"`)), []string(nil))
		release()
		w.await("the late upload", func() bool { return len(secrets.InBucket(w.bucket, []byte(`"ana"`))) > 0 })
		w.startNodes(a)
		w.equal(w.awaitReceipt(id, admin.EraseReceipt.Ended).State, admin.EraseComplete)
		w.wantNowhere(`"ana"`)
	})
}
