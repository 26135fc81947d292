// Command localcluster runs a temporary PostgreSQL and three nodes until it is interrupted.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"

	"github.com/strandline-io/strandline/testenv/binary"
	"github.com/strandline-io/strandline/testenv/pgsrv"
)

func main() {
	program := flag.String("program", "bin/strandline", "path of the strandline binary")
	kafka := flag.Int("kafka-port", 9092, "Kafka port of node 1; the other nodes use the next two")
	admin := flag.Int("admin-port", 8092, "admin port of node 1; the other nodes use the next two")
	flag.Parse()
	if err := run(*program, *kafka, *admin); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(program string, kafka, admin int) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	pg, err := pgsrv.New(ctx)
	if err != nil {
		return err
	}
	defer pg.Close()
	dir, err := os.MkdirTemp("", "strandline-cluster-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // it is a temporary directory
	var nodes sync.WaitGroup
	defer func() { stop(); nodes.Wait() }()
	for i := range 3 {
		file := fmt.Sprintf("%s/node-%d.yaml", dir, i+1)
		config := fmt.Appendf(nil, "node: {id: %d}\ndata_dir: node-%[1]d\ncontrol: %q\nbucket: dir:bucket\nlog: {format: text, level: warn}\n"+
			"kafka: {listen: '127.0.0.1:%d'}\nadmin: {listen: '127.0.0.1:%d'}\n", i+1, pg.URL("strandline"), kafka+i, admin+i)
		if err := os.WriteFile(file, config, 0o600); err != nil {
			return err
		}
		if err := serve(ctx, &nodes, program, file); err != nil {
			return fmt.Errorf("start node %d: %w", i+1, err)
		}
	}
	fmt.Fprintf(os.Stdout, "\nTry: %s cluster status --admin 127.0.0.1:%d\nCtrl-C stops the cluster and deletes its data.\n", program, admin)
	<-ctx.Done()
	return nil
}

// serve starts a node that runs until ctx ends, and waits until it is ready.
func serve(ctx context.Context, nodes *sync.WaitGroup, program, config string) error {
	cmd := exec.CommandContext(ctx, program, "serve", "--config", config)
	binary.DieWithParent(cmd)
	cmd.Stderr = os.Stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	ready, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		return errors.Join(cmd.Wait(), errors.New("the node exited before it was ready"))
	}
	nodes.Go(func() { _ = cmd.Wait() }) // the user may kill a node to watch the failover
	fmt.Fprintf(os.Stdout, "%s pid=%d (%s)\n", strings.TrimSpace(ready), cmd.Process.Pid, cmd)
	return nil
}
