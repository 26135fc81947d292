package main

import (
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	wait "github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/partition"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// takeOverWithout stops the node, deletes the objects with the prefixes, and follows the advice of the next start.
func (p *patient) takeOverWithout(prefixes ...string) {
	p.t.Helper()
	p.stop()
	for _, prefix := range prefixes {
		p.lose(prefix)
	}
	_, err := gateway.Start(p.t.Context(), p.config, gateway.Deps{FS: p.faulty, Bucket: p.bucket})
	if err == nil || !strings.Contains(err.Error(), "`strandline serve --take-over`") {
		p.t.Fatalf("the start on an empty bucket: %v", err)
	}
	p.startWith(gateway.Deps{TakeOver: true})
}

// awaitFailure waits for a condition. The check must not pass before that.
func (p *patient) awaitFailure(code string) {
	p.t.Helper()
	wait.True(p.t, code, func() bool {
		if out, _, status := p.run("status", "--check"); status != 1 {
			p.t.Fatalf("the check exits with %d:\n%s", status, out)
		}
		found, _ := p.condition(code)
		return found != nil
	})
}

// evict leaves the offsets below end, which are all of the topic's closed segments, only in the bucket.
func (p *patient) evict(topic string, end tiers.Offset) {
	p.t.Helper()
	p.do("topic config " + topic + " --set local.retention.bytes=1")
	wait.True(p.t, "the eviction", func() bool {
		p.run("topic", "retain", topic)
		return p.view(topic).LocalLogStart == end
	})
	p.do("topic config " + topic + " --set local.retention.bytes=-2")
}

// view returns the zero value while the partition is opening.
func (p *patient) view(topic string) (v partition.View) {
	if o, err := p.node.Broker().Owner(topic, 0); err == nil {
		return *o.View()
	}
	return v
}

func takeOverCases() []conditionCase {
	loseEvicted := func(p *patient) {
		p.evict("orders", 2)
		p.takeOverWithout("")
		p.awaitFailure("records-unreadable")
	}
	const lost = "offsets [0,2) of orders-0"
	return []conditionCase{
		{code: "partitions-unchecked", says: "0 of 1 partition", fails: true, cause: func(p *patient) {
			p.stop()
			p.bucket.Add(memory.Fault{
				Ops: memory.OpStat | memory.OpList | memory.OpGet, Key: remote.TopicsPrefix,
				Sticky: true, Err: remote.ErrUnavailable,
			})
			p.startWith(gateway.Deps{TakeOver: true})
		}, outside: (*patient).heal},
		{
			code: "records-unreadable", variant: " after a take-over", says: lost, fails: true, cause: loseEvicted,
			acceptsLoss: true, records: "c\nd\n",
		},
		{
			code: "records-unreadable", variant: " after a take-over and a restart", says: lost, fails: true,
			cause: func(p *patient) {
				p.backup = p.backUp(p.t)
				loseEvicted(p)
				p.restart()
				p.awaitFailure("records-unreadable")
			},
		},
		{code: "trash-lost", variant: " after a take-over", fails: true, acceptsLoss: true, cause: func(p *patient) {
			p.do("topic create old")
			p.write("old", "x\n")
			p.do("topic purge old --yes")
			p.takeOverWithout("cluster/", "topics/") // only the manifests show what the trash had
			p.awaitFailure("trash-lost")
		}},
	}
}

func TestAdviceAfterATakeOverEndsTheLossOfAnObjectFirstTopic(t *testing.T) {
	t.Parallel()
	p := newPatient(t)
	p.do("topic create events --set diskless.enable=true")
	p.write("events", "evicted\n")
	wait.True(t, "the upload", func() bool {
		p.run("topic", "roll", "events")
		p.run("topic", "copy", "events")
		return p.view("events").RemoteEnd == 1
	})
	p.write("events", "kept\n")
	wait.True(t, "consolidation", func() bool { return p.view("events").LocalLogEnd == 2 })
	p.evict("events", 1)
	p.takeOverWithout("")
	p.awaitFailure("records-unreadable")
	loss, _ := p.condition("records-unreadable")
	p.follow(*loss, true)
	wait.Success(t, "the check", func() error {
		_, err := run(t, "status", "--check", "--admin", p.admin)
		return err
	})
	if got := p.must("topic", "consume", "events"); got != "kept\n" {
		t.Errorf("the records are %q", got)
	}
}
