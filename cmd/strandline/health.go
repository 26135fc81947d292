package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strandline-io/strandline/gateway"
	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
)

const healthTimeout = 5 * time.Second

func healthCommand() *cobra.Command {
	var pid int
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check that the node on this machine is ready",
		Long: `Exits with 0 if the node's /readyz succeeds, and otherwise with 1. It takes the same
configuration as serve to find the listener, and needs no token or certificate authority.
It is the health check of the container image. For a node's problems, run "strandline status".`,
		Example: "  strandline health --config /etc/strandline/strandline.yaml",
		Args:    exactly(),
		RunE: func(c *cobra.Command, _ []string) error {
			configured, err := commandOfProcess(pid)
			if err != nil {
				return err
			}
			if configured != nil && configured.Name() != "serve" { // the image also runs backups, for example
				human.Fprintf(c.OutOrStdout(), "process %d runs %s, not a node\n", pid, configured.CommandPath())
				return nil
			}
			l, err := loadConfig(cmp.Or(configured, c))
			if err != nil {
				return err
			}
			if err := checkReady(c.Context(), probeURL(l.Config)); err != nil {
				return err
			}
			fmt.Fprintln(c.OutOrStdout(), "ready")
			return nil
		},
	}
	addConfigFlags(cmd.Flags())
	cmd.Flags().IntVar(&pid, "pid", 0, "use the flags of this process instead, and succeed if it runs "+
		"a command other than serve (Linux only)")
	return cmd
}

// commandOfProcess returns the command that a process runs, with the flags of serve parsed. A container's health
// check has the node's environment, but not its arguments. The result is nil without a pid, or for another program.
func commandOfProcess(pid int) (*cobra.Command, error) {
	if pid == 0 {
		return nil, nil
	}
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		return nil, fmt.Errorf("read the arguments of process %d: %w", pid, err)
	}
	args := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	// An emulator, or the init process of docker run --init, has the node's command line after its own.
	for i, arg := range args {
		if path.Base(arg) != "strandline" {
			continue
		}
		switch cmd, flags, err := root().Find(args[i+1:]); {
		case err != nil:
			return nil, err
		case cmd.Name() == "serve":
			return cmd, cmd.ParseFlags(flags)
		case cmd.HasParent():
			return cmd, nil
		}
	}
	return nil, nil
}

// probeURL returns where the node's own machine reaches its probes.
func probeURL(c gateway.Config) string {
	scheme, address := "http://", cmp.Or(c.Admin.ProbesListen, c.Admin.Listen)
	if c.Admin.ProbesListen == "" && c.Admin.CertFile != "" {
		scheme = "https://"
	}
	if host, port, err := net.SplitHostPort(address); err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		address = net.JoinHostPort("127.0.0.1", port)
	}
	return scheme + address
}

func checkReady(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	// A certificate rarely names the listener's own address. The request has no secret to protect, so it skips
	// the verification. It also ignores proxies.
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	h, err := client.New(url, &http.Client{Transport: transport}).Ready(ctx)
	if dial, ok := errors.AsType[*net.OpError](err); ok { // the client's hint names a flag that this command lacks
		return fmt.Errorf("check the node's health: %w (check that the node is running, and give this command its "+
			"--config or --admin-listen)", dial)
	}
	if err != nil {
		return fmt.Errorf("check the node's health: %w", err)
	}
	if h.Status != "ok" {
		return fmt.Errorf("the node at %s is not ready; see its log, or run `strandline status`", url)
	}
	return nil
}
