package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// Move runs a last round while the nodes are stopped, retires the source and makes the target live with the
// source's claim, so that the nodes continue there. It can be repeated after any failure. The result is zero
// if the move was already complete.
func (c *Copier) Move(ctx context.Context) (out Round, _ error) {
	c.moving = true
	from, done, err := c.planMove(ctx)
	if err != nil || done {
		return out, err
	}
	if err := c.checkSuitable(from, nil); err != nil {
		return out, err
	}
	a, out, err := c.round(ctx)
	if err == nil {
		err = c.checkSuitable(from, out.Archived)
	}
	if err != nil {
		return out, err
	}
	if from.mark.MovedTo == "" {
		if a.switching != "" {
			return out, refuse(c.source, "nothing was moved, because a switch to object-first storage has not uploaded all "+
				"records: start the nodes and let it finish; `strandline topic switch %s --status` names any obstacle",
				a.switching)
		}
		if !a.complete || a.gaps {
			return out, refuse(c.source, "nothing was moved, because the bucket is damaged (%s): start the nodes, and "+
				"repair that or accept the loss as `strandline verify` advises", a.faults[0])
		}
		if err := c.retire(ctx, from); err != nil {
			return out, err
		}
	}
	if err := c.finishMove(ctx, from, a); err != nil {
		return out, fmt.Errorf("%w; the source is retired and the target is not live yet, so repeat the command", err)
	}
	return out, nil
}

func (c *Copier) checkSuitable(from head, archived []string) error {
	if c.o.Suitable == nil || from.mark.MovedTo != "" {
		return nil
	}
	if err := c.o.Suitable(archived); err != nil {
		return refuse(c.target, "nothing was moved, because %w", err)
	}
	return nil
}

// planMove returns the head of the source, and whether the cluster has already moved to the target.
func (c *Copier) planMove(ctx context.Context) (from head, done bool, _ error) {
	s, err := c.openSource(ctx)
	if err != nil {
		return from, false, err
	}
	from = s.head
	to, err := readHead(ctx, c.target)
	switch moved := from.mark.MovedTo; {
	case err != nil:
		return from, false, err
	case from.isBackup():
		return from, false, refuse(c.source, "it is a backup: make it live with `strandline rebuild --promote`")
	case moved == location(c.target) && !to.marked && to.mark.Cluster == from.mark.Cluster:
		return from, true, nil
	case moved != "" && to.state.ID != from.state.ID:
		return from, false, refuse(c.source, "the cluster has already moved to %s", moved)
	}
	return from, false, c.checkStopped(ctx, from)
}

func (c *Copier) checkStopped(ctx context.Context, from head) error {
	switch claim := from.claim(); {
	case claim.Shared() && c.o.Stopped == nil:
		return refuse(c.source, "it belongs to a cluster: stop all nodes, and name their database with --control, "+
			"so that the move can confirm that")
	case claim.Shared():
		return c.o.Stopped(ctx, claim.Cluster)
	case !claim.Released:
		return refuse(c.source, "node %d is running, or has crashed: stop it cleanly before the move", claim.Node)
	}
	return nil
}

// retire marks the source. A single node changes the claim when it starts, which fails this write.
func (c *Copier) retire(ctx context.Context, from head) error {
	source, err := c.o.Writable(ctx, c.source)
	if err := cmp.Or(err, c.checkStopped(ctx, from)); err != nil {
		return err
	}
	from.mark.MovedTo, from.state.ID = location(c.target), c.head.state.ID
	if _, err = from.write(ctx, source); errors.Is(err, errChanged) {
		return refuse(c.source, "nothing was moved, because a node has started: stop it, and repeat the command")
	}
	return err
}

// finishMove activates the target of a retired source. A cluster's node need not change the claim, so one may
// have started since the round.
func (c *Copier) finishMove(ctx context.Context, from head, a *attempt) error {
	if err := c.checkStopped(ctx, from); err != nil {
		return err
	}
	now, err := listSource(ctx, c.source, []string{commitLogPrefix, journalPrefix}, a.objects)
	if err != nil {
		return err
	}
	if len(now.fresh)+len(a.late) > 0 {
		return errors.New("a node wrote to the source during the move")
	}
	_, err = activate(ctx, c.lease, c.head, inventory{present: a.objects}, from.mark.Claim)
	return err
}
