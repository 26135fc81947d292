package quota

import (
	"fmt"
	"math"
	"reflect"
	"testing"
	"time"
)

func TestPrecedenceAndSharing(t *testing.T) {
	ana := Client{"ana", "app"}
	order := []limit{
		{entity: Entity{User: "ana", ClientID: "app"}, owner: ana},
		{entity: Entity{User: "ana", DefaultClientID: true}, owner: ana},
		{entity: Entity{User: "ana"}, owner: Client{User: "ana"}},
		{entity: Entity{DefaultUser: true, ClientID: "app"}, owner: ana},
		{entity: Entity{DefaultUser: true, DefaultClientID: true}, owner: ana},
		{entity: Entity{DefaultUser: true}, owner: Client{User: "ana"}},
		{entity: Entity{ClientID: "app"}, owner: Client{ID: "app"}},
		{entity: Entity{DefaultClientID: true}, owner: Client{ID: "app"}},
	}
	all := table{}
	for _, l := range order {
		all[l.entity] = map[Kind]float64{Produce: 1}
	}
	for i, q := range all.list() {
		if q.Entity != order[i].entity {
			t.Errorf("position %d lists %v", i, q.Entity)
		}
	}
	if l, _ := all.find(Client{User: "ana"}, Produce); l.entity != order[1].entity {
		t.Errorf("a client without an ID gets the quota of %v", l.entity)
	}
	for _, want := range order {
		if got, _ := all.find(ana, Produce); got.entity != want.entity || got.owner != want.owner {
			t.Errorf("got %+v, want %+v", got, want)
		}
		all[want.entity] = map[Kind]float64{Fetch: 1} // another kind does not hide the next entity
	}
	if l, ok := all.find(ana, Produce); ok {
		t.Errorf("got %+v without a quota", l)
	}
}

func TestInvalidChanges(t *testing.T) {
	ana := Entity{User: "ana"}
	for _, c := range []Change{
		{},
		{User: "ana", DefaultUser: true},
		{ClientID: "\xff"},
		{ana, map[Kind]*float64{"speed": new(1.0)}},
		{ana, map[Kind]*float64{Produce: new(0.0)}},
		{ana, map[Kind]*float64{Produce: new(1.5)}},
		{ana, map[Kind]*float64{Fetch: new(1e19)}},
		{ana, map[Kind]*float64{Request: new(math.NaN())}},
		{ana, map[Kind]*float64{Mutation: new(math.Inf(1))}},
	} {
		if c.Valid() == nil {
			t.Errorf("%+v is valid", c)
		}
	}
}

func TestAccountDelays(t *testing.T) {
	as, start := newAccounts(), time.Now()
	for i, step := range []struct {
		kind         Kind
		at           time.Duration
		rate, amount float64
		strict       bool
		want         time.Duration
	}{
		{Produce, 0, 100, 100, false, 0},
		{Produce, 0, 100, 250, false, 2500 * time.Millisecond},
		{Produce, time.Second, 100, 0, false, 1500 * time.Millisecond},
		{Produce, time.Second, 1000, 0, false, 150 * time.Millisecond}, // a higher quota repays the debt sooner
		{Produce, time.Hour, 100, 200, false, time.Second},             // an idle hour saves up one second
		{Fetch, 0, 1, 1e12, false, maxDelay},
		{Fetch, 0, 1, 5, false, maxEarlierDebt + 5*time.Second},
		{Mutation, 0, 1, 20, true, 0},
		{Mutation, 0, 1, 20, true, 9 * time.Second},
		{Mutation, 9 * time.Second, 1, 1, true, 0}, // the rejected change cost nothing
		{Request, 0, 1, 1000, false, time.Second},
		{Request, 11 * time.Second, 1, 0, false, 0},
	} {
		got := as.charge(limit{kind: step.kind, rate: step.rate}, step.amount, step.strict, start.Add(step.at))
		if got != step.want {
			t.Errorf("step %d: got %v, want %v", i, got, step.want)
		}
	}
}

func TestManyClientIDsHaveBoundedMemory(t *testing.T) {
	as, now := newAccounts(), time.Now()
	charge := func(id int) time.Duration {
		return as.charge(limit{Produce, Entity{DefaultClientID: true}, 100, Client{ID: fmt.Sprint(id)}}, 100, false, now)
	}
	for id := range maxAccounts + 10 {
		charge(id)
	}
	if delay := charge(-1); len(as.byKey) > maxAccounts+1 || delay == 0 {
		t.Errorf("%d accounts, and the next client waits %v", len(as.byKey), delay)
	}
	if delay := as.charge(limit{Produce, Entity{User: "ana"}, 100, Client{User: "ana"}}, 100, false, now); delay != 0 {
		t.Errorf("a user with its own quota waits %v", delay)
	}
	now = now.Add(time.Minute)
	if delay := charge(-2); len(as.byKey) != 1 || delay != 0 {
		t.Errorf("a minute later: %d accounts, and a delay of %v", len(as.byKey), delay)
	}
}

const golden = `{"format":1,"quotas":[{"user":"ana","default_client_id":true,"limits":{"producer_byte_rate":1024}},` +
	`{"default_user":true,"client_id":"app","limits":{"request_percentage":0.5}}]}`

func TestStoredFormat(t *testing.T) {
	got, err := decode([]byte(golden))
	body, _ := encode(got)
	if err != nil || string(body) != golden || got[Entity{User: "ana", DefaultClientID: true}][Produce] != 1024 {
		t.Errorf("%v: %s", err, body)
	}
	if _, err := decode([]byte(`{"format":2}`)); err == nil {
		t.Error("a newer format was read")
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(golden))
	f.Fuzz(func(t *testing.T, body []byte) {
		first, err := decode(body)
		if err != nil {
			return
		}
		body, _ = encode(first)
		if second, err := decode(body); err != nil || !reflect.DeepEqual(first, second) {
			t.Errorf("%v became %v: %v", first, second, err)
		}
	})
}
