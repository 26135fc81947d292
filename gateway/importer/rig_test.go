package importer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/testenv/await"
)

// rig runs imports and keeps their warnings.
type rig struct {
	*testing.T
	ctx context.Context

	mu       sync.Mutex
	warnings []string
}

func newRig(t *testing.T) *rig {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return &rig{T: t, ctx: ctx}
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) fails(err error, words ...string) {
	r.Helper()
	for _, w := range words {
		if err == nil || !strings.Contains(err.Error(), w) {
			r.Fatalf("got %v, want an error with %q", err, w)
		}
	}
}

func (r *rig) cluster(addr string, options ...kgo.Opt) *Cluster {
	c, err := NewCluster([]string{addr}, options...)
	r.must(err)
	r.Cleanup(c.Close)
	return c
}

func (r *rig) tryPlan(s Source, admin *client.Client, topics ...string) (*Import, error) {
	return r.planWith(Options{Admin: admin, Source: s, Topics: topics})
}

func (r *rig) planWith(o Options) (*Import, error) {
	o.Warn = func(format string, args ...any) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.warnings = append(r.warnings, fmt.Sprintf(format, args...))
	}
	return New(r.ctx, o)
}

func (r *rig) plan(s Source, admin *client.Client) *Import {
	r.Helper()
	im, err := r.tryPlan(s, admin)
	r.must(err)
	return im
}

// catchUp is one round of Follow.
func (r *rig) catchUp(im *Import) error {
	return cmp.Or(im.retry(r.ctx, 0, func() error { return im.catchUp(r.ctx) }), im.Failure())
}

func (r *rig) warned(text string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.warnings, func(w string) bool { return strings.Contains(w, text) })
}

func (r *rig) client(addr string, options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.DefaultProduceTopic("t"))...)
	r.must(err)
	r.Cleanup(cl.Close)
	return cl
}

// produce writes KEY=VALUE pairs to t/0. A key alone is a tombstone.
func (r *rig) produce(cl *kgo.Client, pairs ...string) error {
	var records []*kgo.Record
	for _, pair := range pairs {
		key, value, found := strings.Cut(pair, "=")
		record := &kgo.Record{Key: []byte(key), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte(key)}}}
		if found {
			record.Value = []byte(value)
		}
		records = append(records, record)
	}
	return cl.ProduceSync(r.ctx, records...).FirstErr()
}

// records returns the committed records of t/0, in full and as OFFSET:KEY.
func (r *rig) records(admin *client.Client) (full []string, short string) {
	r.Helper()
	var keys []string
	for req := (client.Poll{Strategy: "first", Count: 1000}); ; {
		page, err := admin.Poll(r.ctx, "t", 0, req)
		r.must(err)
		for _, record := range page.Records {
			text, _ := record.MarshalJSON()
			full, keys = append(full, string(text)), append(keys, fmt.Sprintf("%d:%s", record.Offset, record.Key))
		}
		if page.Next >= page.End {
			return full, strings.Join(keys, " ")
		}
		req.Strategy, req.Offset = "offset", &page.Next
	}
}

func (r *rig) has(admin *client.Client, want string) {
	r.Helper()
	if _, got := r.records(admin); got != want {
		r.Fatalf("the partition has %q, want %q", got, want)
	}
}

func (r *rig) same(source, target *client.Client) {
	r.Helper()
	want, _ := r.records(source)
	if got, _ := r.records(target); len(want) == 0 || !slices.Equal(got, want) {
		r.Fatalf("the copy has\n%.2000s\nwant\n%.2000s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func (r *rig) partition(admin *client.Client) client.Partition {
	r.Helper()
	t, err := admin.Topic(r.ctx, "t")
	r.must(err)
	return t.Detail[0]
}

// committed returns the offset of group g in t/0.
func (r *rig) committed(addr string) kadm.Offset {
	r.Helper()
	all, err := kadm.NewClient(r.client(addr)).FetchOffsets(r.ctx, "g")
	r.must(err)
	o, _ := all.Lookup("t", 0)
	return o.Offset
}

func (r *rig) await(what string, done func() bool) {
	r.Helper()
	await.True(r, what, done)
}

func (r *rig) planned(o Options) *Import {
	r.Helper()
	im, err := r.planWith(o)
	r.must(err)
	return im
}

func (r *rig) alter(admin *client.Client, pairs string) {
	r.Helper()
	changes := map[string]*string{}
	for name, value := range parseSettings(pairs) {
		changes[name] = &value
	}
	r.must(admin.AlterConfigs(r.ctx, "t", changes))
}

func parseSettings(pairs string) settings {
	out := settings{}
	for pair := range strings.FieldsSeq(pairs) {
		name, value, _ := strings.Cut(pair, "=")
		out[name] = value
	}
	return out
}

// hasSettings checks some of the overrides of t. An empty value stands for none.
func (r *rig) hasSettings(admin *client.Client, pairs string) {
	r.Helper()
	t, err := admin.Topic(r.ctx, "t")
	r.must(err)
	for name, want := range parseSettings(pairs) {
		if t.Configs[name] != want {
			r.Errorf("%s is %q, want %q; the warnings are %q", name, t.Configs[name], want, r.warnings)
		}
	}
}

// hasTopics checks the names of the topics, in which a closed one is followed by an asterisk.
func (r *rig) hasTopics(admin *client.Client, want string) {
	r.Helper()
	if got := r.topics(admin); got != want {
		r.Errorf("the topics are %q, want %q", got, want)
	}
}

func (r *rig) topics(admin *client.Client) string {
	r.Helper()
	listed, err := admin.Topics(r.ctx)
	r.must(err)
	var names []string
	for _, t := range listed {
		if t.Import != nil {
			t.Name += "*"
		}
		names = append(names, t.Name)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func (r *rig) mentions(lines []string, words ...string) {
	r.Helper()
	for _, w := range words {
		if !strings.Contains(strings.Join(lines, "\n"), w) {
			r.Errorf("want %q in %q", w, lines)
		}
	}
}
