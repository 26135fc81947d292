package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
)

// checkText checks that got contains want and does not contain wrong.
func checkText(t *testing.T, got any, want, wrong string) {
	t.Helper()
	if s := fmt.Sprint(got); !strings.Contains(s, want) || strings.Contains(s, wrong) {
		t.Errorf("got %q, want %q without %q", s, want, wrong)
	}
}

// TestTopicMessages checks that each message states what happened, and states it once.
func TestTopicMessages(t *testing.T) {
	s := newShell(t)
	for _, c := range []struct{ line, want, wrong string }{
		{"trim orders/0 --to 2 --yes", "deleted the records below", "nothing was deleted"},
		{"trim orders/0 --to 1 --yes", "nothing was deleted", "deleted the records"},
		{"trim orders/0 --to 3 --history 2 --yes", "nothing was deleted: history generation 2 does not exist", "purged"},
		{"trim orders/0 --to 3 --history 2", "nothing was deleted", "deleted: trim"},
		{"trim orders/0 --to 99", "nothing was deleted: trim orders-0: offset 99 is above the high watermark 4", "orders/0"},
		{"descibe orders", `unknown command "descibe": did you mean "describe"?`, "unknown flag"},
		{"describe nope", "find topic nope: there is no such topic", "unknown topic"},
		{"create table --set cleanup.policy=compacted", `cleanup.policy="compacted": unknown cleanup policy`, ": compacted"},
		{"create table --set cleanup.policy=compact --set remote.log.copy.disable=true", "table", "invalid"},
		{"switch table", "switch topic table: ", "alter configs"},
		{"switch orders --wait", "now uses object-first storage", "already"},
		{"switch orders", "already uses object-first storage", "now uses"},
		{"switch orders --status", "orders uses object-first storage", "now uses"},
	} {
		stdout, stderr, _ := s.run(append([]string{"topic"}, strings.Fields(c.line)...)...)
		checkText(t, stdout+stderr, c.want, c.wrong)
	}
}

// TestUnknownHistoryIsNotReportedAsPurge covers generations that the partition never had.
func TestUnknownHistoryIsNotReportedAsPurge(t *testing.T) {
	a := client.New(newShell(t).admin, nil)
	err := a.SetProgress(t.Context(), "orders", 0, client.Reader{Group: "g"}, 2, 1)
	checkText(t, err, "nothing was stored: history generation 2 does not exist", "purged")
	_, err = a.Purge(t.Context(), "orders", client.Purge{Confirm: true, Partitions: []client.History{{HistoryGen: 2}}})
	checkText(t, err, "history generation 2 does not exist", "already purged")
}

// TestStartupMessages checks the cause and the remedy of common startup errors.
func TestStartupMessages(t *testing.T) {
	c := gateway.DefaultConfig()
	c.DataDir, c.Bucket = t.TempDir(), "dir:"+t.TempDir()
	c.Kafka.Listen, c.Admin.Listen = "127.0.0.1:0", "127.0.0.1:0"
	n, err := gateway.Start(t.Context(), c, gateway.Deps{})
	if err != nil {
		t.Fatal(err)
	}
	(&shell{t: t, admin: n.AdminAddr()}).must("topic", "create", "orders")
	_, err = gateway.Start(t.Context(), c, gateway.Deps{})
	checkText(t, err, "the data directory is locked by another process", "storage failed")
	other := c
	other.DataDir = t.TempDir()
	_, err = gateway.Start(t.Context(), other, gateway.Deps{})
	checkText(t, err, "a rebuild stops any node that is still using the bucket", "--in-place")
	if err := n.Stop(context.WithoutCancel(t.Context())); err != nil {
		t.Fatal(err)
	}
	c.NodeID = 2
	_, err = gateway.Start(t.Context(), c, gateway.Deps{})
	checkText(t, err, "partition 0 of topic orders is assigned to node 1", "open broker")
	_, err = run(t, "rebuild", "--data-dir", t.TempDir(), "--bucket", "dir:"+filepath.Join(t.TempDir(), "typo"))
	checkText(t, err, "correct the bucket setting", "held uploaded data")
}

func TestHelpOfConfigurationFlags(t *testing.T) {
	out, _ := run(t, "serve", "--help")
	checkText(t, out, "--auto-rebuild[=true|false]  ", `string[="true"]`)
	checkText(t, out, "--data-dir string", "(text)")
	out, _ = run(t, "rebuild", "--help")
	checkText(t, out, "Bucket to rebuild from", "all data stays on local disk")
}
