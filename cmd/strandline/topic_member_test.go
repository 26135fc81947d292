package main

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func TestConsumeResumesInAGroup(t *testing.T) {
	s := newShell(t)
	s.with("a\nb").must("topic", "produce", "orders/1")
	for _, step := range [][2]string{{"-n 3", "v\nv\nv\n"}, {"", "v\na\nb\n"}, {"--from earliest", ""}} {
		if got := s.must(strings.Fields("topic consume orders --group a//b " + step[0])...); got != step[1] {
			t.Errorf("%s: got %q, want %q", step[0], got, step[1])
		}
	}
	wantMatches(t, s.must("group", "describe", "a//b"), `Empty(?s).*orders/0 +4 .*orders/1 +2 `)
	s.must("topic", "consume", "orders", "-g", "late", "--from", "latest")
	s.with("c").must("topic", "produce", "orders/0")
	if got := s.must("topic", "consume", "orders", "-g", "late", "--from", "latest"); got != "c\n" {
		t.Errorf("a group that began at the end read %q", got)
	}
	s.rejected(2, "name only the topic", "topic", "consume", "orders/0", "-g", "late")
	s.rejected(2, "apply only to --group", "topic", "consume", "orders", "--sasl-user", "ana")
}

func TestConsumersOfAGroupSharePartitions(t *testing.T) {
	s, lines := newShell(t), make(chan string, 100)
	ctx, interrupt := context.WithCancel(t.Context())
	var members sync.WaitGroup
	defer members.Wait()
	defer interrupt()
	s.must("group", "reset-offsets", "g", "--topic", "orders", "--to", "latest", "--yes")
	for _, name := range []string{"first", "second"} {
		cmd := root()
		cmd.SetArgs([]string{"topic", "consume", "orders", "-g", "g", "-f", "--admin", s.admin})
		cmd.SetOut(writerFunc(func(text string) { lines <- name + " " + text }))
		members.Go(func() {
			if err := cmd.ExecuteContext(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	for balanced := false; !balanced && !t.Failed(); time.Sleep(20 * time.Millisecond) {
		g, _ := client.New(s.admin, nil).Group(ctx, "g")
		balanced = g.State == "Stable" && len(g.Detail) == 2 && len(g.Detail[0].Partitions) == 1
	}
	s.with("a").must("topic", "produce", "orders/0")
	s.with("b").must("topic", "produce", "orders/1")
	got := []string{<-lines, <-lines}
	slices.Sort(got)
	if text := strings.Join(got, ""); text != "first a\nsecond b\n" && text != "first b\nsecond a\n" {
		t.Errorf("got %q", text)
	}
	interrupt()
	members.Wait()
	wantMatches(t, s.must("group", "describe", "g"), `Empty(?s).*orders/0 +5 .*orders/1 +1 `)
}

// A rebalance takes every partition away for a moment, which is not the end of the topic.
func TestConsumeReadsOnAfterARebalance(t *testing.T) {
	s, printed := newShell(t), 0
	s.must("topic", "create", "other")
	s.with(strings.Repeat("v\n", 3*batchRecords)).must("topic", "produce", "orders/1")
	ctx, interrupt := context.WithCancel(t.Context())
	var neighbor sync.WaitGroup
	defer neighbor.Wait()
	defer interrupt()
	rebalance := sync.OnceFunc(func() {
		cmd := root()
		cmd.SetArgs([]string{"topic", "consume", "other", "-g", "g", "-f", "--admin", s.admin})
		neighbor.Go(func() {
			if err := cmd.ExecuteContext(ctx); err != nil {
				t.Error(err)
			}
		})
		for joining := false; !joining && !t.Failed(); time.Sleep(20 * time.Millisecond) {
			g, _ := client.New(s.admin, nil).Group(ctx, "g")
			joining = len(g.Detail) == 2
		}
		time.Sleep(1200 * time.Millisecond) // for a heartbeat; a later one only makes the test easier to pass
	})
	cmd := root()
	cmd.SetArgs([]string{"topic", "consume", "orders", "-g", "g", "--admin", s.admin})
	cmd.SetOut(writerFunc(func(text string) {
		rebalance()
		printed += strings.Count(text, "\n")
	}))
	if err := cmd.ExecuteContext(ctx); err != nil || printed != 4+3*batchRecords {
		t.Errorf("printed %d of %d records: %v", printed, 4+3*batchRecords, err)
	}
}

func TestProduceSkipsBlankLinesAndWarnsOfTombstones(t *testing.T) {
	s := newShell(t)
	s.with("a:1\n\n \nb:2\n\n").must("topic", "produce", "orders/1", "-K", ":")
	s.with("\n").must("topic", "produce", "orders/1")
	if got := s.must("topic", "consume", "orders/1", "-K", "="); got != "a=1\nb=2\n=\n" {
		t.Errorf("got %q", got)
	}
	input := `{"key": "a", "value": null}` + "\n" + strings.Repeat(`{"key": "b"}`+"\n", 2)
	_, errs, code := s.with(input).run("topic", "produce", "orders/1", "--format", "json")
	if code != 0 || strings.Count(errs, "warning:") != 1 || !strings.Contains(errs, "line 2 has no value") {
		t.Errorf("%d: %s", code, errs)
	}
}
