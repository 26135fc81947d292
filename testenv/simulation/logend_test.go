package simulation

// A new leader's high watermark can lack acknowledged records. No request may take it for the end of the log.

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	admin "github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/seal"
	"github.com/strandline-io/strandline/tiers"
	owner "github.com/strandline-io/strandline/tiers/partition"
)

// endRequest is a request to the leader b that must take effect at the offset 90.
type endRequest func(c nodePair, o *owner.Owner) (tiers.Offset, error)

func endRequests() map[string]endRequest {
	trim := func(t broker.Trim) endRequest {
		return func(c nodePair, _ *owner.Owner) (tiers.Offset, error) {
			out, err := c.b.broker().PlanTrim(c.ctx, "t", 0, t)
			return out.Offset, err
		}
	}
	deleteRecords := func(to tiers.Offset) endRequest {
		return func(c nodePair, o *owner.Owner) (tiers.Offset, error) { return o.DeleteRecords(c.ctx, to) }
	}
	reset := func(to admin.Position) endRequest {
		return func(c nodePair, _ *owner.Owner) (tiers.Offset, error) {
			out, err := c.b.admin().Reset(c.ctx, "g", admin.Reset{Topics: []string{"t"}, To: &to, DryRun: true})
			if err != nil {
				return 0, err
			}
			return tiers.Offset(out.Offsets[0].Is), nil
		}
	}
	return map[string]endRequest{
		"trim to an offset":          trim(broker.Trim{To: new(tiers.Offset(90))}),
		"trim to the end":            trim(broker.Trim{To: new(tiers.NoOffset)}),
		"trim by time":               trim(broker.Trim{Before: new(int64(1) << 50)}),
		"DeleteRecords to an offset": deleteRecords(90),
		"DeleteRecords to the end":   deleteRecords(tiers.NoOffset),
		"reset to an offset":         reset(90),
		"reset to the end":           reset(admin.Latest),
		"commit over HTTP": func(c nodePair, o *owner.Owner) (tiers.Offset, error) {
			return 90, c.b.admin().SetProgress(c.ctx, "t", 0, admin.Reader{Group: "g"}, int32(o.Identity().Gen), 90)
		},
		"poll after the last record": func(c nodePair, o *owner.Owner) (tiers.Offset, error) {
			out, err := o.Poll(c.ctx, owner.PollRequest{From: owner.PollTime, Time: 1 << 50, Count: 1, MaxBytes: 1 << 20})
			return out.Next, err
		},
	}
}

// commitLate makes b the leader of an object-first partition, before a acknowledges the offsets [80,90).
func (c nodePair) commitLate() *owner.Owner {
	c.switchTo(seal.Phase2)
	release := c.holdPuts("wal/data/")
	pending, err := c.replica(c.a).StartAppend(c.ctx, owner.AppendRequest{Batch: tenBy("WAL")})
	c.must(err)
	c.elect(c.p, c.b)
	o := c.awaitLeader(c.p)
	release()
	_, err = pending.Wait(c.ctx)
	c.must(err)
	return o
}

func TestRequestsCoverLateCommits(t *testing.T) {
	for name, request := range endRequests() {
		t.Run(name, func(t *testing.T) {
			pairScenario(t, func(c nodePair) { c.equal(checked(request(c, c.commitLate()))(c.world), 90) })
		})
	}
}

// In a new leader epoch, b leads a classic partition with the offsets [0,90), and has not heard from a yet.
func TestRequestsAwaitTheHighWatermarkOfANewLeader(t *testing.T) {
	for name, request := range endRequests() {
		t.Run(name, func(t *testing.T) {
			pairScenario(t, func(c nodePair) {
				c.elect(c.p, c.b)
				c.awaitLatest(c.b, 80)
				c.a.muted.Store(true)
				checked(c.awaitLeader(c.p).Append(c.ctx, owner.AppendRequest{Batch: tenBy("B")}))(c.world)
				c.elect(c.p, c.b)
				_, err := request(c, c.awaitLeader(c.p))
				c.rejected(err, "has not caught up yet: retry")
				c.a.muted.Store(false)
				c.awaitLatest(c.b, 90)
				c.equal(checked(request(c, c.awaitLeader(c.p)))(c.world), 90)
			})
		})
	}
}

func TestRetentionPreviewCoversLateCommits(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		o := c.commitLate()
		checked(o.ForecastAll(c.ctx, owner.Config{}))(c.world)
		c.equal(o.View().LocalLogEnd, 90)
	})
}

// stallCommit leaves the leader a unable to learn the end of the WAL, because a commit cannot reach the bucket.
func (c nodePair) stallCommit() (release func()) {
	c.switchTo(seal.Phase2)
	c.sleep(time.Second) // an earlier commit that is held would keep this one from being made
	release = c.holdPuts("wal/index/")
	checked(c.replica(c.a).StartAppend(c.ctx, owner.AppendRequest{Batch: tenBy("WAL")}))(c.world)
	c.sleep(time.Second)
	return release
}

func TestRetentionPreviewsNameAnUnknownLogEnd(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		defer c.stallCommit()()
		preview := func(changes settings) admin.ConfigCheck {
			return checked(c.b.admin().PreviewConfigs(c.ctx, "t", changesTo(changes)))(c.world)
		}
		check := preview(settings{"retention.ms": "1"})
		c.equal([]any{check.Effects[0].Unknown, check.Effects[0].NewLogStart}, []any{"", 80})
		c.require(strings.Contains(fmt.Sprint(check.Warnings), "t/0 from offset 80"), "%q", check.Warnings)

		check = preview(settings{retentionPolicy: "tiered-age", retentionConfig: `{"drop_local_ms":0,"expire_ms":1}`})
		c.require(strings.Contains(check.PolicyEffects[0].Unknown, "write-ahead log"), "%+v", check.PolicyEffects)
	})
}

func TestFreeingSpaceDoesNotAwaitTheLogEnd(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		defer c.stallCommit()()
		all := broker.Trim{To: new(tiers.NoOffset)}
		_, err := c.a.broker().PlanTrim(c.ctx, "t", 0, all)
		c.rejected(err, "cannot determine the end offset")
		all.FreeSpace = true
		c.equal(checked(c.a.broker().PlanTrim(c.ctx, "t", 0, all))(c.world).Offset, 80)
	})
}

func TestRetentionPreviewAwaitsAStalledWALOnlyOnce(t *testing.T) {
	pairScenario(t, func(c nodePair) {
		const partitions = 20
		c.createAssigned("wide", settings{"diskless.enable": "true"}, slices.Repeat([][]*machine{{c.a}}, partitions)...)
		c.sleep(time.Second)
		defer c.holdPuts("wal/index/")()
		for i := range int32(partitions) {
			o := checked(c.a.broker().Owner("wide", i))(c.world)
			checked(o.StartAppend(c.ctx, owner.AppendRequest{Batch: tenBy("WAL")}))(c.world)
		}
		c.sleep(time.Second)
		began := time.Now()
		check := checked(c.b.admin().PreviewConfigs(c.ctx, "wide", changesTo(settings{"retention.ms": "1"})))(c.world)
		c.require(time.Since(began) < 10*time.Second, "the preview took %s", time.Since(began))
		c.require(len(check.Warnings) == partitions, "%+v", check)
	})
}
