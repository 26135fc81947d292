package released

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestWrongHeadersDoNotMisleadLookups(t *testing.T) {
	n := start(t)
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.kafka))
	must(t, err)
	defer cl.Close()
	admin := kadm.NewClient(cl)
	for _, topic := range []string{"understated-local", "understated-remote", "missing-local", "missing-remote"} {
		check := func(want int64, listed kadm.ListedOffsets, err error) {
			t.Helper()
			if got := listed[topic][0]; err != nil || got.Err != nil || got.Offset != want || got.Timestamp != fixtureRecord(topic, want).Timestamp {
				t.Errorf("%+v, %v; want offset %d", got, err, want)
			}
		}
		for _, end := range []int64{10, 15} { // without and with a later, validated batch
			for offset := range end {
				listed, err := admin.ListOffsetsAfterMilli(t.Context(), fixtureRecord(topic, offset).Timestamp, topic)
				check(offset, listed, err)
			}
			listed, err := admin.ListMaxTimestampOffsets(t.Context(), topic)
			check(end-1, listed, err)
			n.fill(topic, end, end+5)
		}
	}
}

func TestWrongHeadersDoNotExpireASwitchedTopic(t *testing.T) {
	const topic = "understated-remote"
	n := start(t)
	n.run("topic config --yes --set diskless.enable=true " + topic)
	n.fill(topic, 10, 15) // waits for the seal
	n.run(fmt.Sprintf("topic config %s --yes --set retention.ms=%d", topic, ageOf(-1)))
	n.run("topic retain " + topic)
	n.checkRecords(topic, 0, 15)
}
