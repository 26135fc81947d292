package mesh

import (
	"context"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

func TestScatter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const self, other, older, silent, offline = 1, 2, 3, 4, 5
		meshes := map[tiers.NodeID]*Mesh{}
		dial := func(_ context.Context, id tiers.NodeID) (net.Conn, error) {
			near, far := net.Pipe()
			if id == silent {
				go func() { _, _ = io.Copy(io.Discard, far) }()
			} else {
				go meshes[id].Serve(t.Context(), far)
			}
			return near, nil
		}
		var method Method[int, string]
		for _, id := range []tiers.NodeID{older, other, self} {
			meshes[id] = New(Options{Self: id, Dial: dial, Online: func(id tiers.NodeID) bool { return id != offline }, Timeout: time.Second, Log: hclog.NewNullLogger()})
			if id == older {
				continue
			}
			method = Register(meshes[id], "m", func(_ context.Context, n int) (string, error) {
				time.Sleep(time.Minute) // a slow method is not a silent connection
				if n%10 == 9 {
					return "part", tiers.E(tiers.Conflict, "op", "", "no")
				}
				return fmt.Sprint(n, "@", id), nil
			})
		}
		outs, errs := method.Scatter(t.Context(), []int{20, 10, 29, 21, 30, 40, 50}, func(n int) tiers.NodeID { return tiers.NodeID(n / 10) })
		if got := fmt.Sprint(outs[:4], errs[:4]); got != "[20@2 10@1 part 21@2] [<nil> <nil> op: conflict: no <nil>]" {
			t.Error(got)
		}
		for i, want := range map[int]tiers.Kind{2: tiers.Conflict, 4: tiers.UnsupportedVersion, 5: tiers.TimedOut, 6: tiers.NotLeader} {
			if tiers.KindOf(errs[i]) != want {
				t.Errorf("argument %d: got %v, want %v", i, errs[i], want)
			}
		}
		meshes[self].Close()
		synctest.Wait()
	})
}
