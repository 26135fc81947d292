package main

// The steps of the demo that delete a topic by mistake, and restore it.

import (
	"context"
	"io"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

func (s *demoRun) deleteByMistake(ctx context.Context) error {
	if err := s.admin().DeleteTopic(ctx, demoTopic); err != nil {
		return err
	}
	s.report("deleted the topic %s by mistake", demoTopic)
	return nil
}

func (s *demoRun) undo(ctx context.Context) error {
	r, err := s.admin().RestoreTopic(ctx, client.NewRestore{Topic: demoTopic})
	if err == nil {
		err = awaitRestore(ctx, s.admin(), &r, io.Discard)
	}
	if err == nil {
		s.report("restored its %d offsets from the trash", r.Entry.Offsets)
	}
	return err
}
