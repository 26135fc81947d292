package main

// How serve cooperates with the service manager or terminal that started it.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/hashicorp/go-hclog"
	"golang.org/x/term"

	"github.com/strandline-io/strandline/gateway/broker"
)

// exitInvalidSettings is EX_CONFIG, after which the systemd unit does not restart the node. The usual status 2
// cannot serve that purpose, because a panic and a refusedStart have it too.
const exitInvalidSettings = 78

// refusedStart is a usage error that may end without a change of the settings, such as a bucket that is not
// mounted yet, or credentials that are being renewed.
type refusedStart struct{ error }

func (e refusedStart) Unwrap() error { return e.error }

// preventsRestart reports whether systemd runs the node, and a restart would fail with err again.
func preventsRestart(err error) bool {
	_, usage := errors.AsType[usageError](err)
	_, refused := errors.AsType[refusedStart](err)
	return usage && !refused && os.Getenv("NOTIFY_SOCKET") != ""
}

// hangUps holds a SIGHUP until the node can act on it, so that one during the start or the stop is harmless.
type hangUps struct {
	signals        chan os.Signal
	terminalClosed func() bool
}

func catchHangUps() hangUps {
	hadTerminal := writesToTerminal()
	h := hangUps{make(chan os.Signal, 1), func() bool { return hadTerminal && !writesToTerminal() }}
	signal.Notify(h.signals, syscall.SIGHUP)
	return h
}

func (h hangUps) release() { signal.Stop(h.signals) }

// writesToTerminal turns false when the terminal is closed, and is false under nohup.
func writesToTerminal() bool {
	return term.IsTerminal(int(os.Stdout.Fd())) || term.IsTerminal(int(os.Stderr.Fd()))
}

// supervised is the part of a gateway.Node that supervise uses.
type supervised interface {
	Reload() error
	WatchesFiles() bool
	LeaseLost() <-chan error
}

const startPoll = 250 * time.Millisecond

// supervise reports the rest of a node's start to systemd, and reloads its files on SIGHUP. It returns when the
// node should stop, with an error if it has lost its lease.
func supervise(ctx context.Context, node supervised, health func() broker.Health, h hangUps, log hclog.Logger) error {
	poll := time.NewTimer(0)
	defer poll.Stop()
	for {
		select {
		case <-poll.C:
			if !reportStart(health(), log) {
				poll.Reset(startPoll)
			}
		case <-h.signals:
			// A node that was started for a trial should not outlive its terminal and keep the ports.
			if !node.WatchesFiles() && h.terminalClosed() {
				return nil
			}
			_ = node.Reload() // The node logs the error and keeps the previous certificates.
		case err := <-node.LeaseLost():
			return err
		case <-ctx.Done():
			return nil
		}
	}
}

// reportStart sends the progress of the start to systemd, and reports whether the start is over. The listeners
// open before a long recovery has ended, so like /startupz it waits for the partitions.
func reportStart(h broker.Health, log hclog.Logger) (over bool) {
	message := daemon.SdNotifyReady + "\nSTATUS=serving"
	if h.Opening > 0 {
		message = fmt.Sprintf("STATUS=opening partitions: %d of %d left", h.Opening, h.Partitions)
	}
	sent, err := daemon.SdNotify(false, message)
	if err != nil {
		log.Warn("failed to notify systemd", "err", err)
	}
	return h.Opening == 0 || !sent && err == nil
}
