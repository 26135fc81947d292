package simulation

// Erase requests by a field, on topics of JSON values that the checker does not know.

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/internal/secrets"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
)

const erasedCustomer = "customer-4711"

// shop remembers the values that each of its topics must have after the request.
type shop struct {
	w    *world
	kept map[string][]string
}

func (s *shop) create(name string, extra settings) {
	configs := settings{"retention.ms": "-1", "file.delete.delay.ms": "2000", "segment.bytes": "2048"}
	maps.Copy(configs, extra)
	request := admin.NewTopic{Name: name, Replication: new(int16(nodes)), Configs: configs}
	if _, err := s.w.admin().CreateTopic(s.w.ctx, request); err != nil {
		s.w.fail("create topic %s: %w", name, err)
	}
	s.w.sleep(time.Second)
}

// write produces one batch. The values that contain "private" must be erased.
func (s *shop) write(topic string, records ...admin.Record) {
	if _, err := s.w.admin().ProduceTo(s.w.ctx, topic, 0, records...); err != nil {
		s.w.fail("produce to %s: %w", topic, err)
	}
	for _, r := range records {
		if !strings.Contains(string(r.Value), "private") {
			s.kept[topic] = append(s.kept[topic], string(r.Value))
		}
	}
}

func order(key, customer, note string) admin.Record {
	value := fmt.Appendf(nil, `{"customer":{"id":%q},"note":%q,"pad":%q}`, customer, note, strings.Repeat(".", 300))
	return admin.Record{Key: []byte(key), Value: value}
}

func (s *shop) fill() {
	table := settings{"cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"}
	s.create("shop.classic", nil)
	s.create("shop.table", table)
	table["diskless.enable"] = "true"
	s.create("shop.wal-table", table)
	s.create("shop.users", settings{"diskless.enable": "true"})
	// This topic would block the request if its values, which are not JSON, counted as matches.
	s.create("other", settings{"diskless.enable": "true", "remote.log.copy.disable": "true"})
	s.write("other", admin.Record{Value: []byte("text")})
	for _, topic := range []string{"shop.table", "shop.wal-table"} {
		s.write(topic, order("moved-in", "a", "private, and older than the match"))
		s.write(topic, order("moved-out", erasedCustomer, "private"))
	}
	for i := range 5 {
		for _, topic := range []string{"shop.classic", "shop.table", "shop.wal-table"} {
			s.write(topic, order(fmt.Sprint("a", i), erasedCustomer, "private"), order(fmt.Sprint("b", i), "b", "stays"))
		}
		s.write("shop.users", order(erasedCustomer, "", "private"), order("b", "b", "stays"))
	}
	for _, topic := range []string{"shop.table", "shop.wal-table"} {
		s.write(topic, order("moved-in", erasedCustomer, "private"), order("moved-out", "b", "stays"))
	}
}

func (s *shop) wantKept() {
	for topic, want := range s.kept {
		var polled admin.Polled
		s.w.eventually("a read of "+topic, func() (err error) {
			polled, err = s.w.admin().Poll(s.w.ctx, topic, 0, admin.Poll{Strategy: "first"})
			return err
		})
		var got []string
		for _, r := range polled.Records {
			got = append(got, string(r.Value))
		}
		if !slices.Equal(got, want) {
			s.w.fail("%s has %.60q, want %.60q", topic, got, want)
		}
	}
}

// wantNowhere searches every disk, the bucket and the log.
func (w *world) wantNowhere(texts ...string) {
	for _, text := range texts {
		found := secrets.InBucket(w.bucket, []byte(text))
		for _, m := range w.machines {
			found = append(found, secrets.InFiles(m.currentDisk().KillCopy(), "/", []byte(text))...)
		}
		if line := w.log.tail(1, text); len(found) > 0 || line != "" {
			w.fail("%q remains in %v %s", text, found, line)
		}
	}
	if sets := w.bucket.Keys("datasets/"); len(sets) > 0 {
		w.fail("the data sets %v remain", sets)
	}
}

func (w *world) awaitReceipt(id string, reached func(admin.EraseReceipt) bool) (r admin.EraseReceipt) {
	w.eventually("the end of the request", func() (err error) {
		if r, err = w.admin().EraseReceipt(w.ctx, id); err == nil && !reached(r) {
			err = fmt.Errorf("%+v", r)
		}
		return err
	})
	return r
}

func TestEraseByFieldLeavesNoCopy(t *testing.T) {
	for name, disturb := range map[string]func(w *world){
		"failover": func(w *world) {
			start := crash((*mem.FS).KillCopy)(w, w.leaderOf(&partition{topic: &topic{name: "shop.table"}}))
			w.sleep(3 * lease)
			start()
		},
		"rebuild": func(w *world) { loseDatabase(true)(w, nil)() },
	} {
		t.Run(name, func(t *testing.T) {
			slowCleaner := func(c *gateway.Config) { c.Cleaner.BytesPerSecond = 4 << 10 }
			scenarioFrom(t, upgradedSeed, slowCleaner, nil, func(w *world) { playEraseByField(w, disturb) })
		})
	}
}

func playEraseByField(w *world, disturb func(*world)) {
	s := &shop{w, map[string][]string{}}
	s.fill()
	o := admin.EraseTopicsOptions{
		DryRun: true, Matches: true,
		Targets: []admin.EraseTarget{{Topic: "shop.", Prefix: true, Field: "customer.id"}, {Topic: "shop.users"}},
	}
	r, err := w.admin().EraseTopics(w.ctx, strings.NewReader(erasedCustomer+"\nnobody"), o)
	if err != nil || r.Records != 24 || r.OtherRecords != 2 || *r.UnmatchedKeys != 1 {
		w.fail("the dry run: %+v, %v", r, err)
	}
	w.wantFormatLevel(2)
	o.DryRun = false
	if r, err = w.admin().EraseTopics(w.ctx, strings.NewReader(erasedCustomer+"\nnobody"), o); err != nil {
		w.fail("erase: %w", err)
	}
	w.wantFormatLevel(3)
	w.eventually("the first rewrite", func() error {
		polled, err := w.admin().Poll(w.ctx, "shop.table", 0, admin.Poll{Strategy: "first", Count: 1})
		if err == nil && polled.Records[0].Offset == 0 {
			err = fmt.Errorf("%s is still there", polled.Records[0].Key)
		}
		return err
	})
	disturb(w)
	w.eventually("the recovery", w.checkHealth)
	r = w.awaitReceipt(r.ID, admin.EraseReceipt.Ended)
	exact := r.Records == 24 && r.OtherRecords == 2
	if r.State != admin.EraseComplete || !exact && !r.Interrupted || len(r.Topics) != 4 {
		w.fail("the receipt: %+v", r)
	}
	w.wantNowhere("private", erasedCustomer)
	s.wantKept()
}

func TestEraseOfDeletedTopicsOutlastsARebuild(t *testing.T) {
	scenarioFrom(t, upgradedSeed, func(*gateway.Config) {}, nil, func(w *world) {
		s := &shop{w, map[string][]string{}}
		for _, diskless := range []string{"false", "true"} {
			s.create("orders", settings{"strandline.undo.ms": "3600000", "diskless.enable": diskless})
			s.write("orders", order("1", erasedCustomer, "private"))
			if err := w.admin().DeleteTopic(w.ctx, "orders"); err != nil {
				w.fail("delete the topic: %w", err)
			}
			w.sleep(time.Second)
		}
		o := admin.EraseTopicsOptions{Targets: []admin.EraseTarget{{Topic: "orders", Field: "customer.id"}}}
		r, err := w.admin().EraseTopics(w.ctx, strings.NewReader(erasedCustomer), o)
		if err != nil {
			w.fail("erase: %w", err)
		}
		loseDatabase(true)(w, nil)()
		w.eventually("the recovery", w.checkHealth)
		r = w.awaitReceipt(r.ID, admin.EraseReceipt.Ended)
		if r.State != admin.EraseComplete || r.Topics[0].Trash.Records != 2 {
			w.fail("the receipt: %+v", r)
		}
		w.wantNowhere("private", erasedCustomer)
	})
}
