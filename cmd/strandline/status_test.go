package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	wait "github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/fsys"
	"github.com/strandline-io/strandline/tiers/fsys/mem"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// patient is a single node to which a test does harm. The topic orders has two uploaded records and two that
// are only on disk.
type patient struct {
	*shell
	node   *gateway.Node
	config gateway.Config
	disk   *mem.FS
	faulty *fsys.Faulty
	ahead  atomic.Int64 // how far the clocks of the node and the bucket are ahead
	backup string       // its URL, if there is one
}

func (p *patient) now() time.Time { return time.Now().Add(time.Duration(p.ahead.Load())) }

func (p *patient) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *patient) do(commands ...string) {
	p.t.Helper()
	for _, c := range commands {
		p.must(strings.Fields(c)...)
	}
}

func (p *patient) write(topic, lines string) {
	p.t.Helper()
	p.with(lines).must("topic", "produce", topic)
}

func (p *patient) lose(prefix string) {
	p.t.Helper()
	p.check(p.bucket.Delete(p.t.Context(), p.bucket.Keys(prefix)...))
}

func (p *patient) api() *client.Client { return client.New(p.admin, nil) }

func (p *patient) useDisk(disk *mem.FS) { p.disk, p.faulty = disk, fsys.NewFaulty(disk) }

func (p *patient) start() {
	p.t.Helper()
	p.startWith(gateway.Deps{})
}

func (p *patient) startWith(d gateway.Deps) {
	p.t.Helper()
	d.FS, d.Bucket, d.Now = p.faulty, p.bucket, p.now
	n, err := gateway.Start(p.t.Context(), p.config, d)
	p.check(err)
	p.node, p.admin = n, n.AdminAddr()
}

func (p *patient) stop() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(p.t.Context()), time.Minute)
	defer cancel()
	_ = p.node.Stop(ctx) // a node that is harmed reports that again
}

func (p *patient) restart() {
	p.t.Helper()
	p.stop()
	p.start()
}

func newPatient(t *testing.T) *patient {
	t.Helper()
	p := &patient{shell: &shell{t: t, bucket: memory.New()}, config: gateway.DefaultConfig()}
	p.config.DataDir, p.config.Bucket = "/data", "memory:"
	p.config.Kafka.Listen, p.config.Admin.Listen = "127.0.0.1:0", "127.0.0.1:0"
	p.useDisk(mem.New())
	p.bucket.SetClock(p.now)
	p.start()
	t.Cleanup(func() {
		p.heal()
		p.stop()
	})
	p.do("topic create orders --set retention.ms=-1")
	p.write("orders", "a\nb\n")
	p.upload("orders")
	p.write("orders", "c\nd\n")
	return p
}

func (p *patient) upload(topic string) {
	p.t.Helper()
	p.check(p.api().Roll(p.t.Context(), topic, 0))
	p.check(p.api().Copy(p.t.Context(), topic, 0, true))
}

// heal ends the injected faults of the disk and the bucket.
func (p *patient) heal() {
	p.bucket.Clear()
	p.faulty.Clear()
	p.disk.SetCapacity(0)
}

// condition returns the first condition with a code, and the whole list.
func (p *patient) condition(code string) (*client.Condition, string) {
	p.t.Helper()
	all := decode[client.Status](p.t, p.must("status", "--json")).Conditions
	if i := slices.IndexFunc(all, func(c client.Condition) bool { return c.Code == code }); i >= 0 {
		return &all[i], fmt.Sprint(all)
	}
	return nil, fmt.Sprint(all)
}

// follow runs the steps of a condition as an operator would, until it has cleared.
func (p *patient) follow(c client.Condition, acceptLoss bool) {
	p.t.Helper()
	for i, step := range c.Next {
		if i > 0 && c.Next[i-1].AcceptsLoss && !step.AcceptsLoss {
			p.t.Errorf("%q follows a step that accepts a loss", step.Command)
		}
		args := strings.Fields(strings.Replace(step.Command, "BACKUP", "dir:BACKUP", 1))[1:]
		command, rest, err := root().Find(args)
		p.check(err)
		p.check(command.ParseFlags(rest))
		p.check(command.ValidateArgs(command.Flags().Args()))
		backup := slices.Index(args, "dir:BACKUP")
		still, _ := p.condition(c.Code)
		// The doctor would examine the machine that runs the test, and not the disk and the bucket in memory.
		if still == nil || command.Name() == "doctor" || step.AcceptsLoss && !acceptLoss || backup >= 0 && p.backup == "" {
			continue
		}
		if backup >= 0 {
			args[backup] = p.backup
		}
		if command.Flags().Lookup("yes") != nil {
			args = append(args, "--yes")
		}
		if out, err := run(p.t, args...); isUsage(err) {
			p.t.Fatalf("%s: %v\n%s", step.Command, err, out)
		}
	}
}

func TestEachConditionClearsWhenItsAdviceIsFollowed(t *testing.T) {
	for _, c := range conditionCases() {
		t.Run(c.code+c.variant, func(t *testing.T) {
			t.Parallel()
			p := newPatient(t)
			c.cause(p)
			var found *client.Condition
			wait.Success(t, "the condition", func() error {
				var status string
				if found, status = p.condition(c.code); found == nil {
					return fmt.Errorf("the status is %s", status)
				}
				return nil
			})
			if (found.Severity == client.SeverityError) != c.fails || !strings.Contains(found.Cause, c.says) {
				t.Errorf("want a cause with %q that fails the check: %t; got %+v", c.says, c.fails, found)
			}
			if _, errs, code := p.run("status", "--check"); (code == 1) != c.fails {
				t.Errorf("the check exits with %d: %s", code, errs)
			}
			if !c.statusOnly {
				p.wantInProbes(*found)
			}
			if c.outside != nil {
				c.outside(p)
				// The node may have another address now.
				if again, _ := p.condition(c.code); again != nil {
					found = again
				}
			}
			p.follow(*found, c.acceptsLoss)
			wait.Success(t, "the end of the condition", func() error {
				if left, status := p.condition(c.code); left != nil {
					return fmt.Errorf("the status is %s", status)
				}
				_, err := run(t, "cluster", "status", "--check", "--admin", p.admin)
				return err
			})
			want := "a\nb\nc\nd\n"
			if c.records != "" {
				want = c.records
			}
			if got := p.must("topic", "consume", "orders"); got != want {
				t.Errorf("the records are %q", got)
			}
		})
	}
}

func (p *patient) wantInProbes(c client.Condition) {
	p.t.Helper()
	ready, err := p.api().Ready(p.t.Context())
	p.check(err)
	command, _, _ := strings.Cut(c.Next[0].Command, " --admin ")
	if all := strings.Join(slices.Concat(ready.Reasons, ready.Warnings), "\n"); !strings.Contains(all, "`"+command+"`") {
		p.t.Errorf("/readyz lacks %s: %s", command, all)
	}
	p.wantMetric(fmt.Sprintf(`strandline_conditions\{code=%q,severity=%q\} [1-9]`, c.Code, c.Severity))
}

func TestStatusPrintsTheWorstFirstWithItsCommands(t *testing.T) {
	p := newPatient(t)
	p.shows("no known problems", "status", "--check")
	p.do("topic config orders --set local.retention.bytes=1", "topic retain orders")
	p.lose("topics/")
	p.run("sweep")
	out := p.must("status")
	rest := out
	for _, want := range []string{
		"error: records-unreadable", "1. repair them", "strandline verify orders/0 --deep --admin " + p.admin,
		"3. if no copy is left", "warning: objects-missing",
	} {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("%q is missing or out of order in\n%s", want, out)
		}
	}
}

func TestStatusDoesNotTouchTheBucket(t *testing.T) {
	p := newPatient(t)
	p.do("topic purge orders --yes")
	p.lose("topics/")
	p.rejected(1, "lost", "verify")
	hang := make(chan struct{})
	defer close(hang)
	p.bucket.Add(memory.Fault{Sticky: true, Hold: hang})
	p.rejected(1, "the trash has lost", "status", "--check")
}

func TestCheckWaitsForAClusterOfAnOlderRelease(t *testing.T) {
	for want, c := range map[string]client.Cluster{
		"":                                {Nodes: []client.Node{{ID: 1, Status: "online"}}, Clock: "only a warning"},
		"node 2 is stopping":              {Nodes: []client.Node{{ID: 2, Status: "stopping"}}},
		"node 2 has 1 of 3 replicas":      {Nodes: []client.Node{{ID: 2, Status: "online", InSync: 1, Replicas: 3}}},
		"1 of 4 partitions has no leader": {Partitions: 4, Leaderless: 1},
		"no lease; disk full":             {Stale: "no lease", Problems: []string{"disk full"}},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var body any = c
			if r.URL.Path != "/v1/cluster" {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusNotFound)
				body = client.Problem{Status: http.StatusNotFound}
			}
			_ = json.NewEncoder(w).Encode(body)
		}))
		s := &shell{t: t, admin: server.Listener.Addr().String()}
		if _, errs, code := s.run("status", "--check"); (code == 0) != (want == "") || !strings.Contains(errs, want) {
			t.Errorf("want %q, got status %d: %s", want, code, errs)
		}
		server.Close()
	}
}
