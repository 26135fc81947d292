package main

// The steps of the demo that switch the topic and lose the machine.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/tiers/remote"
)

func (s *demoRun) restart(ctx context.Context) error {
	s.report("restarting the node, which begins a new leader epoch")
	if err := s.stop(); err != nil {
		return err
	}
	return s.start(ctx)
}

// switchUnderLoad starts the switch when the first of many records in flight is acknowledged.
func (s *demoRun) switchUnderLoad(ctx context.Context) error {
	// With large segments, the records after the seal exist only in the WAL when the disk is lost.
	if err := s.admin().AlterConfigs(ctx, demoTopic, map[string]*string{"segment.bytes": nil}); err != nil {
		return err
	}
	s.report("switching the topic to object-first storage while producing")
	g, ctx := errgroup.WithContext(ctx)
	loaded, begin := context.WithCancel(ctx)
	g.Go(func() error {
		defer begin()
		return s.send(ctx, 90, "during the switch", begin)
	})
	<-loaded.Done()
	st, err := s.admin().Switch(ctx, demoTopic, client.Switch{Action: client.SwitchStart})
	if err == nil {
		st, err = awaitSwitch(ctx, s.admin(), st, io.Discard)
	}
	if err := errors.Join(err, g.Wait()); err != nil {
		return err
	}
	return printSwitch(s.out, st)
}

// applyPolicy evicts the uploaded segments from the disk with a WebAssembly retention policy.
func (s *demoRun) applyPolicy(ctx context.Context) error {
	const policy = "builtin:tiered-age"
	a := s.admin()
	err := a.AlterConfigs(ctx, demoTopic, map[string]*string{
		"strandline.retention.policy": new(policy), "strandline.retention.policy.config": new(`{"drop_local_ms":0,"expire_ms":-1}`),
	})
	var evicted int64
	for p := int32(0); p < demoPartitions && err == nil; p++ {
		var x client.Segments
		if err = a.Retain(ctx, demoTopic, p, true); err == nil {
			x, err = a.Explain(ctx, demoTopic, p)
		}
		evicted += x.Summary.LocalLogStart
	}
	if err != nil {
		return fmt.Errorf("apply policy %s: %w", policy, err)
	}
	s.report("the WebAssembly policy %s evicted %s from the disk and kept %s in the bucket", policy, human.Count(evicted, "record"), human.Plural(evicted, "it", "them"))
	return s.table(ctx, "segments before the machine is lost")
}

// loseMachine ends the node without letting it write anything more to the bucket.
func (s *demoRun) loseMachine(ctx context.Context) error {
	s.nodeLog.SetLevel(hclog.Off)
	s.link.cut.Store(true)
	_ = s.stop() // the shutdown fails, because it cannot reach the bucket
	if err := errors.Join(ctx.Err(), os.RemoveAll(s.config.DataDir)); err != nil {
		return err
	}
	s.report("cut the node off from the bucket without a flush, and deleted %s", s.config.DataDir)
	return nil
}

// bucketLink is a node's connection to the bucket. Once it is cut, nothing can be written.
type bucketLink struct {
	remote.Bucket
	cut atomic.Bool
}

func (b *bucketLink) Put(ctx context.Context, key string, body remote.Body, o remote.PutOptions) (remote.Object, error) {
	if b.cut.Load() {
		return remote.Object{}, remote.ErrDenied
	}
	return b.Bucket.Put(ctx, key, body, o)
}
