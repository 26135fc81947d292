package gateway

import "context"

// startDuty runs background work on a single node, or in a cluster while this node is the controller.
func (n *Node) startDuty(ctx context.Context, stopStep string, run func(context.Context)) {
	if n.member == nil {
		n.startTask(ctx, stopStep, run)
		return
	}
	n.startTask(ctx, stopStep, func(ctx context.Context) { n.member.WhileController(ctx, run) })
}

// startTask runs background work until the node stops.
func (n *Node) startTask(ctx context.Context, stopStep string, run func(context.Context)) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		run(ctx)
	}()
	n.onStop(stopStep, func(stop context.Context) error {
		cancel()
		select {
		case <-stopped:
		case <-stop.Done(): // the work resumes at the next start
		}
		return nil
	})
}
