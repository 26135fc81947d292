package switching

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/internal/txnstate"
	"github.com/strandline-io/strandline/tiers"
)

const golden = `{"format":1,"topic":"01000000000000000000000000000000","requested_ms":5,"drain_ms":70000,` +
	`"allow_offline_replicas":true,"abort_transactions":true,"attempts":3,"obstacle":"offline","beginning":true}`

func TestStoredIntent(t *testing.T) {
	want := intent{documentFormat, request{tiers.TopicID{1}, 5, 70_000, true, true}, 3, "offline", true}
	if got, err := decode([]byte(golden)); err != nil || *got != want {
		t.Errorf("decoded %+v, %v", got, err)
	}
	if got, err := json.Marshal(want); err != nil || string(got) != golden {
		t.Errorf("encoded %s, %v", got, err)
	}
	for _, bad := range []string{`{`, `{"format":2}`, `{"format":1,"drain_ms":-1}`} {
		if _, err := decode([]byte(bad)); tiers.KindOf(err) != tiers.StorageFailed {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(golden))
	f.Fuzz(func(t *testing.T, body []byte) {
		in, err := decode(body)
		if err != nil || in == nil {
			return
		}
		encoded, _ := json.Marshal(in)
		if again, err := decode(encoded); err != nil || *again != *in {
			t.Errorf("%+v became %+v, %v", in, again, err)
		}
	})
}

func TestScheduleAimsAtThePeriodicCommitEveryOtherTime(t *testing.T) {
	const drain = 10 * time.Second
	at := func(seconds int64) time.Time { return time.Unix(1e9+seconds, 0) }
	var s schedule
	want := func(what string, first, last int64) {
		t.Helper()
		if s.next.Before(at(first)) || s.next.After(at(last)) {
			t.Fatalf("%s: the next attempt is at %s, want %d to %d s", what, s.next.Sub(at(0)), first, last)
		}
	}
	s.retry(at(20), drain)
	s.observe(at(20), at(0), drain)
	want("without a period", 25, 35)
	s.observe(at(62), at(60), drain)
	want("before the next checkpoint", 116, 119)
	s.observe(at(100), at(99), drain)
	want("not postponed", 116, 119)
	s.retry(at(130), drain)
	s.observe(at(131), at(130), drain)
	want("after a miss", 135, 145)
	s.retry(at(150), drain)
	s.observe(at(191), at(190), drain)
	want("aimed again", 246, 249)
}

func TestRemedy(t *testing.T) {
	now := time.Unix(1e9, 0)
	for _, c := range []struct {
		drain, age     time.Duration
		obstacle, want string
	}{
		{drain: 10 * time.Second, age: time.Second, want: "--drain 20s"},
		{drain: 10 * time.Second, age: 55 * time.Second, want: "--drain 70s"},
		{drain: 10 * time.Second, age: time.Hour, want: "--drain 90s"},
		{drain: 90 * time.Second, age: time.Hour, want: "pause the producers"},
		{drain: 10 * time.Second, obstacle: "offline", want: "remove the cause"},
	} {
		rows := []txnstate.Row{{StartedMs: now.Add(-c.age).UnixMilli()}}
		if got := describe("t", &intent{Obstacle: c.obstacle}, c.drain, rows, now); !strings.Contains(got.Remedy, c.want) {
			t.Errorf("%+v: %s", c, got.Remedy)
		}
	}
}
