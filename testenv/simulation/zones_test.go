package simulation

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The zone's node can change within a leader epoch, which some versions of librdkafka do not follow.
func TestClientThatNeedsANewEpochGetsTheRealLeader(t *testing.T) {
	scenario(t, []*topic{{name: "t", settings: settings{"diskless.enable": "true"}}}, func(w *world) {
		leader, zone := w.leaderOf(w.partitions[0]), w.machines[0]
		if leader == zone {
			zone = w.machines[1]
		}
		for version, wantReal := range map[string]bool{"2.5.3": true, "2.8.0": false} {
			c := w.newClient()
			defer c.close()
			c.id = "app,diskless_az=" + zone.rack()
			greeting := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "librdkafka", ClientSoftwareVersion: version}
			w.eventually("the leader for librdkafka "+version, func() error {
				if _, err := send[*kmsg.ApiVersionsResponse](c, zone.id, time.Second, greeting); err != nil {
					return err
				}
				resp, err := send[*kmsg.MetadataResponse](c, zone.id, time.Second, &kmsg.MetadataRequest{Version: 9})
				if err != nil || len(resp.Topics) == 0 {
					return fmt.Errorf("no topic: %w", err)
				}
				if got := resp.Topics[0].Partitions[0].Leader; got < 0 || (got == leader.id) != wantReal {
					return fmt.Errorf("it is node %d, and the real one is node %d", got, leader.id)
				}
				return nil
			})
		}
	})
}

// The zone stays ignored until an operator raises the format level, which may be weeks after an upgrade.
func TestIgnoredZoneIsLoggedOnceAnHour(t *testing.T) {
	spread := &topic{name: "t", partitions: 3, settings: settings{"diskless.enable": "true"}}
	scenarioFrom(t, upgradedSeed, nil, []*topic{spread}, func(w *world) {
		c := w.newClient()
		defer c.close()
		c.id = "app,diskless_az=" + w.machines[0].rack()
		for range 6 {
			if _, err := send[*kmsg.MetadataResponse](c, 1, time.Second, &kmsg.MetadataRequest{Version: 9}); err != nil {
				w.fail("Metadata: %w", err)
			}
			w.sleep(15 * time.Second)
		}
		if logged := w.log.tail(10, "zone is ignored"); strings.Count(logged, "\n") != 1 {
			w.fail("want one warning:\n%s", logged)
		}
	})
}
