package partition

import "testing"

func TestSlowFollowerCatchesUpWithThePruner(t *testing.T) {
	withSealRig(t, func(r *sealRig) {
		r.switched()
		r.assume(nodeB)
		r.writeSegments(120)
		r.a.runAll()
		r.b.runOnly("consolidate")
		r.writeSegments(140, 160) // while the follower's rebuild waits for a worker
		r.a.runAll()
		r.write(170)
		r.b.run("rebuild.start")
		r.b.runOnly("consolidate")
		r.equal(r.b.localLog(), switchedLineage+" [160,170)")
		r.lead(5, nodeB)
		r.wantLog(switchedLineage, 0, 170)
	})
}
