package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/cmd/strandline/internal/doctor"
	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/wasm"
)

func serveCommand() *cobra.Command {
	var takeOver bool
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a node",
		Long: `Runs a node until SIGTERM or an interrupt. The node then completes requests in flight,
flushes its logs, writes a metadata snapshot to the bucket and exits with 0. A second
signal stops it immediately, which loses no record acknowledged with strandline.ack=fsync.
SIGHUP reloads certificate, key and token files. Under systemd with Type=notify, the node
reports when it is ready, and exits with 78 if its settings are invalid.

If neither data_dir nor bucket is set, both default to directories under ./strandline-data.

Values come from flags, then the environment (STRANDLINE_...), then the file given
with --config, then the defaults. "strandline config print" shows the result.`,
		Example: `  strandline serve
  strandline serve --data-dir data --bucket 's3://logs?endpoint=http://127.0.0.1:9000' --create-bucket --auto-rebuild
  strandline serve --data-dir /var/lib/strandline --bucket dir:/srv/bucket
  strandline serve --config /etc/strandline.yaml`,
		Args: exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			hangUps := catchHangUps()
			defer hangUps.release()
			l, err := loadNodeConfig(c)
			if err != nil {
				return usageError{err}
			}
			if err := l.Validate(); err != nil {
				return usageError{err}
			}
			return serve(c, l, takeOver, hangUps)
		},
	}
	addConfigFlags(cmd.Flags())
	cmd.Flags().Lookup("create-bucket").Hidden = false
	cmd.Flags().Lookup("auto-rebuild").Hidden = false
	cmd.Flags().BoolVar(&takeOver, "take-over", false, "accept an outdated bucket and upload what it lacks, "+
		"and repeat the purges that only this data directory shows; "+
		"on a single node, also claim one that another data directory used last, discarding what that one wrote; "+
		"strandline recover can keep more records")
	return cmd
}

// loadNodeConfig is loadConfig with the default directories of a local node, which it prints.
func loadNodeConfig(c *cobra.Command) (*gateway.Loaded, error) {
	l, err := loadConfig(c)
	if err != nil {
		return nil, err
	}
	used, err := l.UseLocalDefaults()
	if used && err == nil {
		human.Fprintf(c.ErrOrStderr(), "no data_dir is configured; using --data-dir %s --bucket %s\n", l.DataDir, l.Bucket)
	}
	return l, err
}

// storeWait outlasts the start of an object store that was started together with the node.
const storeWait = 30 * time.Second

// serve runs the node. When it is ready, it prints "ready kafka=HOST:PORT admin=HOST:PORT" to
// standard output. The log goes to standard error.
func serve(c *cobra.Command, l *gateway.Loaded, takeOver bool, hangUps hangUps) error {
	log := gateway.NewLogger(l.Config, os.Stderr)
	for _, w := range l.Warnings {
		log.Warn(w)
	}
	if takeOver {
		log.Warn("a take-over ignores backups, and gives up the records that an older bucket has only in objects " +
			"which were merged, compacted or released since; `strandline recover` keeps them")
	}
	if check := doctor.Memory(l.Config); check.Status == doctor.Failed {
		log.Warn("the configured caches and buffers exceed the memory limit; run `strandline doctor`", "detail", check.Found)
	}
	doctor.LimitHeap(l.Config)
	// A heap of a few MiB would be collected a hundred times a second under load. These bytes are
	// never touched, and only space the collections out.
	defer runtime.KeepAlive(make([]byte, min(32<<20, l.CacheBytes/6)))
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("locate the executable for compiling policies: %w", err)
	}
	deps := gateway.Deps{
		Log: log, Version: version(), Config: l.Entries(), TakeOver: takeOver, StoreWait: storeWait,
		Compiler: fittedCompiler{wasm.Child{Command: []string{self, "policy-compile"}}, doctor.AvailableMemory()},
	}
	for {
		if err := serveOnce(c, l, deps, hangUps); !errors.Is(err, gateway.ErrStartAgain) {
			return err
		}
		if c.Context().Err() != nil { // a signal came first
			return nil
		}
		log.Info("starting again, because the bucket accepts writes")
	}
}

// serveOnce runs the node from its start to its stop.
func serveOnce(c *cobra.Command, l *gateway.Loaded, deps gateway.Deps, hangUps hangUps) error {
	node, err := gateway.Start(c.Context(), l.Config, deps)
	if err != nil {
		node, err = gateway.StartReadOnly(c.Context(), l.Config, deps, err)
	}
	if tiers.KindOf(err) == tiers.InvalidConfig { // for example, a missing bucket or invalid credentials
		return usageError{refusedStart{err}}
	}
	if err != nil {
		return err
	}
	human.Fprintf(c.OutOrStdout(), "ready kafka=%s admin=%s\n", node.KafkaAddr(), node.AdminAddr())
	lost := supervise(c.Context(), node, node.Broker().Health, hangUps, deps.Log)
	ctx, cancel := context.WithTimeout(context.Background(), l.DrainTimeout)
	defer cancel()
	ctx, stop := untilNextSignal(ctx)
	defer stop()
	return errors.Join(lost, node.Stop(ctx))
}

// sameSignal is the window in which a second signal counts as a duplicate. Some tools signal
// both the process and its group.
const sameSignal = time.Second

// untilNextSignal returns a context that a signal cancels once sameSignal has passed.
func untilNextSignal(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	first, again := time.Now(), make(chan os.Signal, 1)
	signal.Notify(again, os.Interrupt, syscall.SIGTERM)
	go func() {
		for {
			select {
			case <-again:
				if time.Since(first) > sameSignal {
					cancel()
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, func() { signal.Stop(again); cancel() }
}
