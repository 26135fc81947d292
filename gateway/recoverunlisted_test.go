package gateway

// The dead ends of a database that is as new as the bucket.

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

func copyObjects(t *testing.T, from, to *memory.Bucket, keys ...string) {
	t.Helper()
	for _, key := range keys {
		body, _, err := from.Get(t.Context(), key, remote.Range{})
		mustDamage(t, err)
		content, _ := io.ReadAll(body)
		_, err = to.Put(t.Context(), key, remote.BytesBody(content), remote.PutOptions{})
		mustDamage(t, errors.Join(err, body.Close()))
	}
}

func TestRecoverServesSegmentsThatTheRowsDoNot(t *testing.T) {
	for name, damage := range map[string]func(s *site, keys []string){
		"objects that were restored after a rebuild": func(s *site, keys []string) {
			whole := s.objects.Clone()
			s.must(s.objects.Delete(s.t.Context(), keys...))
			_, err := Rebuild(s.t.Context(), s.config, RebuildDeps{FS: s.disk, Bucket: s.objects})
			s.must(err)
			s.start()
			stopNode(s.t, s.Node)
			copyObjects(s.t, whole, s.objects, keys...)
		},
		"a last segment that was restored after a recovery": func(s *site, _ []string) {
			_, err := Rebuild(s.t.Context(), s.config, RebuildDeps{FS: s.disk, Bucket: s.objects})
			s.must(err)
			s.start()
			stopNode(s.t, s.Node)
			whole, keys := s.objects.Clone(), s.objects.Keys(remote.TopicsPrefix)[4:]
			s.must(s.objects.Delete(s.t.Context(), keys...))
			putBack(s.t, s.disk, mem.New(), controlPlane...)
			_, err = Recover(s.t.Context(), s.config, RecoverDeps{FS: s.disk, Bucket: s.objects})
			s.must(err)
			copyObjects(s.t, whole, s.objects, keys...)
		},
		"a lost metadata object": func(s *site, keys []string) {
			_, err := Rebuild(s.t.Context(), s.config, RebuildDeps{FS: s.disk, Bucket: s.objects})
			s.must(err)
			s.start()
			stopNode(s.t, s.Node)
			s.must(s.objects.Delete(s.t.Context(), keys[1]))
		},
	} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T) {
				s := &site{t: t, config: testConfig(t), disk: mem.New(), objects: memory.New()}
				s.config.DataDir = "/data"
				s.start()
				_, err := s.api.CreateTopic(t.Context(), client.NewTopic{Name: "t"})
				s.must(err)
				for _, key := range []string{"a", "b", "c"} {
					_, err := s.api.ProduceTo(t.Context(), "t", 0, client.Record{Key: []byte(key)})
					s.must(errors.Join(err, s.api.Roll(t.Context(), "t", 0), s.api.Copy(t.Context(), "t", 0, true)))
				}
				stopNode(t, s.Node)
				s.disk = mem.New()
				damage(s, s.objects.Keys(remote.TopicsPrefix)[2:4])

				for _, first := range []bool{true, false} {
					plan, err := Recover(t.Context(), s.config, RecoverDeps{FS: s.disk, Bucket: s.objects})
					if err != nil || !plan.Whole() || plan.Applied != first {
						t.Fatalf("first run: %t, %v\n%s", first, err, planText(plan))
					}
				}
				s.start()
				if got := fmt.Sprint(s.records("t")); got != "map[0:a 1:b 2:c]" {
					t.Error(got)
				}
			})
		})
	}
}

// Without --accept-loss, a take-over may continue the WAL only if it gives up nothing that the disk or the WAL has.
func TestTakeOverServesWhatARecoveryWould(t *testing.T) {
	h := writeHistory(t)
	onFakeClock(t, func(t *testing.T) {
		time.Sleep(historyEnd)
		r := h.strike(t, disaster{latest, afterBackup, afterBackup, false})
		s := &site{t: t, Node: startNode(t, h.config, Deps{FS: r.disk, Bucket: r.bucket, TakeOver: true})}
		for _, topic := range []string{"native", "switched"} {
			if got := s.records(topic); !maps.Equal(got, h.written[topic]) {
				t.Errorf("%s has %v, want %v", topic, got, h.written[topic])
			}
		}
	})
}

func TestConditionsFillInTheFlagsOfRecover(t *testing.T) {
	h := writeHistory(t)
	onFakeClock(t, func(t *testing.T) {
		time.Sleep(historyEnd)
		r := h.strike(t, disaster{latest, afterBackup, afterBackup, false})
		config := []Entry{{Key: "data_dir", Value: "/data", Source: "flag --data-dir"}}
		n := startNode(t, h.config, Deps{FS: r.disk, Bucket: r.bucket, Config: config})
		status, err := adminClient(t, n).Status(t.Context())
		if !strings.Contains(fmt.Sprint(status.Conditions), "`strandline recover --data-dir /data`") {
			t.Errorf("%+v, %v", status.Conditions, err)
		}
	})
}
