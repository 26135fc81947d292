package erase

// The controller carries out a request, so a dry run on another node must count as the controller's release does.

import (
	"context"
	"fmt"
	"time"
)

// since060 is a method that release 0.6.0 added, together with the rewrites of the trash.
const since060 = "cluster.published"

// trashHandling is how the controller erases from the trash. The zero value is this release's way.
type trashHandling struct {
	wholeSegments bool   // it deletes each segment that has a selected record
	warning       string // for a dry run that has found such records
}

// askController finds out whether the controller runs release 0.5.0. It asks for a method, because the version
// that a node reports does not identify its release.
func (s *Service) askController(ctx context.Context) trashHandling {
	const timeout = 5 * time.Second
	b := s.o.Broker
	if b.Cluster() == nil {
		return trashHandling{}
	}
	state := b.Cluster().State()
	self, controller := state.Node(b.Node().ID), state.Node(state.Controller)
	if self != nil && controller != nil && controller.Version == self.Version {
		return trashHandling{}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	switch rewrites, err := b.Mesh().Offers(ctx, state.Controller, since060); {
	case err != nil:
		return trashHandling{warning: fmt.Sprintf("the preview is incomplete, because a controller of release 0.5.0 "+
			"would delete whole segments of the trash, and its release is unknown: %v", err)}
	case !rewrites:
		return trashHandling{true, fmt.Sprintf("the controller, node %d, runs release 0.5.0, which deletes whole "+
			"segments of the trash; upgrade it first to keep their other records restorable", state.Controller)}
	}
	return trashHandling{}
}
