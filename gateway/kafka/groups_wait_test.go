package kafka

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway/control"
	"github.com/strandline-io/strandline/gateway/groups/classic"
	"github.com/strandline-io/strandline/gateway/groups/modern"
	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

// secondMember has a member join a group of one, who does not come back to it for as
// long as its rebalance timeout: a minute.
func (r *rig) secondMember(metadata []byte) (c *client, req *kmsg.JoinGroupRequest, corr int32) {
	r.t.Helper()
	r.live()
	c = r.pipe()
	req = joinRequest("live")
	req.Protocols[0].Metadata = append(req.Protocols[0].Metadata, metadata...)
	corr = c.send(req)
	synctest.Wait()
	return c, req, corr
}

// TestJoiningMemberIsNotIdle: the others may need longer than a connection may be idle.
func TestJoiningMemberIsNotIdle(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{IdleTimeout: 10 * time.Second, FirstRequestTimeout: time.Second})
		defer r.stop()
		c, req, corr := r.secondMember(nil)
		before := time.Now()
		got := c.receive(req, corr).(*kmsg.JoinGroupResponse)
		if got.ErrorCode != 0 || got.Generation != 2 || time.Since(before) != time.Minute {
			t.Errorf("after %v: %+v", time.Since(before), got)
		}
		time.Sleep(9 * time.Second)
		roundTrip[*kmsg.ApiVersionsResponse](c, kmsg.NewPtrApiVersionsRequest())
		time.Sleep(11 * time.Second)
		c.closed()
	})
}

// TestJoiningMemberHoldsNoMemory that other requests need: a large group would stop them.
func TestJoiningMemberHoldsNoMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		c, req, corr := r.secondMember(bytes.Repeat([]byte("x"), 100<<10))
		r.balanced()
		// The memory has been reused, and the group's state is still correct.
		other := r.pipe()
		other.do(commitRequest(5, commitPart(0, 1, 0, string(bytes.Repeat([]byte("y"), 1<<15-1)))))
		other.nc.Close()
		got := c.receive(req, corr).(*kmsg.JoinGroupResponse)
		if len(got.Members) != 1 || !bytes.Equal(got.Members[0].ProtocolMetadata, req.Protocols[0].Metadata) {
			t.Errorf("generation %d, %d members", got.Generation, len(got.Members))
		}
		c.nc.Close()
	})
}

// TestShutdownFailsPendingJoins immediately, with a code that makes clients rediscover the
// coordinator.
func TestShutdownFailsPendingJoins(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		c, req, corr := r.secondMember(nil)
		done := make(chan error)
		before := time.Now()
		go func() { done <- r.srv.Shutdown(context.Background()) }()
		if got := c.receive(req, corr).(*kmsg.JoinGroupResponse); got.ErrorCode != 15 || time.Since(before) > 0 {
			t.Errorf("after %v: %+v", time.Since(before), got)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
		r.stop()
	})
}

// TestDisconnectedJoinerDoesNotBlockOthers: a client that never received its ID is removed immediately.
func TestDisconnectedJoinerDoesNotBlockOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, Limits{})
		defer r.stop()
		c, _, _ := r.secondMember(nil)
		c.nc.Close()
		synctest.Wait()
		d, err := r.srv.groups.Describe(t.Context(), "live")
		if err != nil || len(d.Members) != 1 {
			t.Errorf("%+v, %v", d, err)
		}
	})
}

// heldStore has groups wait before they are saved.
type heldStore struct {
	control.Store
	hold chan struct{} // until it is closed
}

func (s heldStore) PutGroup(ctx context.Context, ses control.Session, g control.Group) error {
	<-s.hold
	return s.Store.PutGroup(ctx, ses, g)
}

// TestLeaveSurvivesDisconnect: clients do both at once when they are closed, and the
// group may be busy.
func TestLeaveSurvivesDisconnect(t *testing.T) {
	classicLeave := kmsg.NewPtrLeaveGroupRequest()
	classicLeave.Group, classicLeave.MemberID = "live", "m"
	newerLeave := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	newerLeave.Group, newerLeave.MemberID, newerLeave.MemberEpoch = "live-too", "n", modern.Leave
	for _, req := range []kmsg.Request{classicLeave, newerLeave} {
		t.Run(kmsg.NameForKey(req.Key()), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := newRig(t, Limits{})
				defer r.stop()
				r.live()
				if err := r.srv.groups.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
				store := heldStore{r.node.store, make(chan struct{})}
				r.node.store = store
				r.srv.groups = r.node.groups(t)

				busy := make(chan error, 2)
				go func() {
					j := classic.Join{
						Member: "m", Session: time.Minute, Rebalance: time.Minute,
						ProtocolType: classic.ConsumerProtocol, Protocols: []classic.Protocol{{Name: "range", Metadata: subscribed("other")}},
					}
					_, err := r.srv.groups.Join(t.Context(), "live", j)
					busy <- err
				}()
				go func() {
					h := modern.Heartbeat{Member: "o", Rebalance: time.Minute, Names: []string{"known"}, Owned: []tiers.PartitionID{}}
					_, err := r.srv.groups.ConsumerHeartbeat(t.Context(), "live-too", h)
					busy <- err
				}()
				synctest.Wait()
				c := r.pipe()
				c.send(req)
				synctest.Wait()
				c.nc.Close()
				synctest.Wait()
				close(store.hold)
				for range 2 {
					if err := <-busy; err != nil {
						t.Error(err)
					}
				}
				synctest.Wait()
				if req == classicLeave {
					if d, err := r.srv.groups.Describe(t.Context(), "live"); err != nil || len(d.Members) != 0 {
						t.Errorf("%+v, %v", d, err)
					}
				} else if d, err := r.srv.groups.DescribeConsumer(t.Context(), "live-too"); err != nil || len(d.Members) != 1 {
					t.Errorf("%+v, %v", d, err)
				}
			})
		})
	}
}
