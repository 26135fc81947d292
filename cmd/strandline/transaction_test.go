package main

import (
	"errors"
	"regexp"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestOperatorFindsAndAbortsATransaction(t *testing.T) {
	s, ctx := newShell(t), t.Context()
	s.must("topic", "create", "payments")
	api := client.New(s.admin, nil)
	node, err := api.Cluster(ctx)
	if err != nil {
		t.Fatal(err)
	}
	write := func(id string) *kgo.Client {
		cl, _ := kgo.NewClient(kgo.SeedBrokers(node.Kafka...), kgo.TransactionalID(id), kgo.DefaultProduceTopic("payments"),
			kgo.TransactionTimeout(10*time.Minute))
		t.Cleanup(cl.Close)
		if err := errors.Join(cl.BeginTransaction(), cl.ProduceSync(ctx, kgo.StringRecord(id)).FirstErr()); err != nil {
			t.Fatal(err)
		}
		return cl
	}
	want := func(got, pattern string) {
		if t.Helper(); !regexp.MustCompile(pattern).MatchString(got) {
			t.Errorf("got %q, want %s", got, pattern)
		}
	}
	write("stuck")
	if err := write("done").EndTransaction(ctx, kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	want(s.must("transaction", "list"), `^TRANSACTIONAL ID .*\nstuck +Ongoing .* 1\n$`)
	want(s.must("transaction", "describe", "stuck"), `^transaction stuck  Ongoing .*\nwrites to payments-0\n$`)
	want(s.must("topic", "consume", "payments"), `^$`)
	_, warnings, _ := s.run("topic", "switch", "payments", "--dry-run")
	want(warnings, `^warning: the transaction of stuck has been open`)
	want(s.must("transaction", "abort", "stuck"), `^aborted the transaction of stuck\n$`)
	want(s.must("topic", "consume", "payments"), `^done\n$`)
	want(s.must("transaction", "list", "--all"), `\ndone +CompleteCommit .*\nstuck +CompleteAbort .*\n$`)
	s.rejected(1, "already ended", "transaction", "abort", "done")
	s.rejected(1, "no such transactional ID", "transaction", "describe", "missing")
	metrics, _ := api.Metrics(ctx)
	want(metrics, `strandline_transactions_total\{result="commit"\} 1\nstrandline_transactions_total\{result="forced"\} 1\n`)
}
