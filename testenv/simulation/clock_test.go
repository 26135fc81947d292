package simulation

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/gateway"
)

// expiresByTheStoresClock creates something on nodes whose clocks are ahead, and checks that it stays
// until it is old by the store's clock too.
func expiresByTheStoresClock(t *testing.T, create func(*world) (exists func() bool)) {
	t.Helper()
	const ahead, keep = 70 * time.Second, time.Minute
	directedAfter(t, func(w *world) {
		w.tune = func(c *gateway.Config) {
			c.Transactions.IDExpiry, c.Groups.KeepOffsets, c.Groups.CheckEvery = keep, keep, keep/12
		}
		w.intercept = func(_ *machine, d *gateway.Deps) { d.Now = func() time.Time { return time.Now().Add(ahead) } }
	}, func(w *world, _, _, _ *machine) {
		w.sleep(keep / 6) // the first check must not find it expired
		exists := create(w)
		w.sleep(ahead)
		w.require(exists(), "it expired by the clock that is ahead")
		w.sleep(ahead)
		w.require(!exists(), "it outlived both clocks")
	})
}

func TestTransactionalIDsExpireByTheEarlierClock(t *testing.T) {
	expiresByTheStoresClock(t, func(w *world) func() bool {
		w.patientProducer()
		return func() bool { return len(checked(w.admin().Transactions(w.ctx, true))(w)) > 0 }
	})
}

func TestGroupOffsetsExpireByTheEarlierClock(t *testing.T) {
	expiresByTheStoresClock(t, func(w *world) func() bool {
		w.createOn("events", nil, w.machines[0])
		commit := &kmsg.OffsetCommitRequest{Version: 7, Group: "g", Generation: -1}
		commit.Topics = []kmsg.OffsetCommitRequestTopic{
			{Topic: "events", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}},
		}
		w.await("the commit", func() bool {
			return slices.ContainsFunc(w.machines, func(m *machine) bool {
				return ask[*kmsg.OffsetCommitResponse](m, commit).Topics[0].Partitions[0].ErrorCode == 0
			})
		})
		fetch := &kmsg.OffsetFetchRequest{Version: 5, Group: "g"}
		return func() bool {
			return slices.ContainsFunc(w.machines, func(m *machine) bool {
				return len(ask[*kmsg.OffsetFetchResponse](m, fetch).Topics) > 0
			})
		}
	})
}
