package main

import (
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	wait "github.com/strandline-io/strandline/testenv/await"
	"github.com/strandline-io/strandline/tiers/remote"
	"github.com/strandline-io/strandline/tiers/remote/memory"
)

// takeOverEmptied empties the bucket of the stopped node, and follows the advice of its next start.
func (p *patient) takeOverEmptied(faults ...memory.Fault) {
	p.t.Helper()
	p.stop()
	p.lose("")
	_, err := gateway.Start(p.t.Context(), p.config, gateway.Deps{FS: p.faulty, Bucket: p.bucket})
	if err == nil || !strings.Contains(err.Error(), "`strandline serve --take-over`") {
		p.t.Fatalf("the start on an empty bucket: %v", err)
	}
	for _, f := range faults {
		p.bucket.Add(f)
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

func takeOverCases() []conditionCase {
	loseEvicted := func(p *patient) {
		p.do("topic config orders --set local.retention.bytes=1", "topic retain orders")
		p.takeOverEmptied()
		p.awaitFailure("records-unreadable")
	}
	const lost = "offsets [0,2) of orders-0"
	return []conditionCase{
		{code: "partitions-unchecked", says: "0 of 1 partition", fails: true, cause: func(p *patient) {
			p.takeOverEmptied(memory.Fault{Key: remote.TopicsPrefix, Sticky: true, Err: remote.ErrDenied})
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
			p.takeOverEmptied()
			p.awaitFailure("trash-lost")
		}},
	}
}

func TestAdviceAfterATakeOverEndsTheLossOfAnObjectFirstTopic(t *testing.T) {
	t.Parallel()
	p := newPatient(t)
	p.do("topic create events --set diskless.enable=true --set local.retention.bytes=1")
	p.write("events", "evicted\n")
	wait.Success(t, "the upload", func() error {
		p.check(p.api().Roll(t.Context(), "events", 0))
		return p.api().Copy(t.Context(), "events", 0, true)
	})
	p.do("topic retain events")
	p.write("events", "kept\n")
	p.takeOverEmptied()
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
