package main

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/broker"
)

// reloadingNode calls itself for a reload.
type reloadingNode func()

func (n reloadingNode) Reload() error         { n(); return nil }
func (reloadingNode) WatchesFiles() bool      { return true }
func (reloadingNode) LeaseLost() <-chan error { return nil }

func TestSystemdWaitsForTheRecoveryOfPartitions(t *testing.T) {
	dir, err := os.MkdirTemp("", "") //nolint:usetesting // the test's name is too long for a socket's path
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: dir + "/notify"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", dir+"/notify")

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // only ends a test that would hang
	defer cancel()
	opening := 3
	health := func() broker.Health {
		opening--
		if opening == 0 {
			cancel()
		}
		return broker.Health{Partitions: 5, Opening: opening}
	}
	if err := supervise(ctx, reloadingNode(nil), health, hangUps{}, hclog.NewNullLogger()); err != nil {
		t.Fatal(err)
	}
	socket.SetReadDeadline(time.Now().Add(time.Minute))
	var got []string
	for buffer := make([]byte, 256); !strings.Contains(strings.Join(got, ""), "READY"); {
		n, err := socket.Read(buffer)
		if err != nil {
			t.Fatalf("after %q: %v", got, err)
		}
		got = append(got, string(buffer[:n]))
	}
	want := []string{
		"STATUS=opening partitions: 2 of 5 left", "STATUS=opening partitions: 1 of 5 left", "READY=1\nSTATUS=serving",
	}
	if !slices.Equal(got, want) {
		t.Errorf("systemd received %q, want %q", got, want)
	}
}

func TestHangUpFromTheStartReloadsTheRunningNode(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // only ends a test that would hang
	defer cancel()
	h := hangUps{signals: make(chan os.Signal, 1)}
	h.signals <- syscall.SIGHUP
	reloaded := false
	node := reloadingNode(func() { reloaded = true; cancel() })
	err := supervise(ctx, node, func() broker.Health { return broker.Health{} }, h, hclog.NewNullLogger())
	if err != nil || !reloaded {
		t.Errorf("reloaded: %t, error: %v", reloaded, err)
	}
}

func TestHealthReachesAWildcardListenerOnLoopback(t *testing.T) {
	for listen, want := range map[string]string{
		"0.0.0.0:8092": "http://127.0.0.1:8092",
		"[::]:8092":    "http://127.0.0.1:8092",
		":8092":        "http://127.0.0.1:8092",
		"[::1]:8092":   "http://[::1]:8092",
		"node-1:8092":  "http://node-1:8092",
	} {
		var c gateway.Config
		c.Admin.Listen = listen
		if got := probeURL(c); got != want {
			t.Errorf("%s is probed at %s, want %s", listen, got, want)
		}
	}
}
