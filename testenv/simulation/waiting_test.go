package simulation

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers/batch"
)

// The producer uses a node that does not lead the partition, and the operator asks a third one.
func TestTopicDescriptionNamesAWaitingProducer(t *testing.T) {
	scenario(t, []*topic{objectFirstTopic("changes", 0)}, func(w *world) {
		_, row := w.row(w.partitions[0])
		w.partitions = nil // the checker does not know the records
		writer := int32(row.Leader)%nodes + 1

		records, err := batch.Builder{ProducerID: -1}.Build([]batch.Record{{Value: []byte("a")}, {Offset: 1}})
		if err != nil {
			t.Error(err)
		}
		req := &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 2000, Topics: []kmsg.ProduceRequestTopic{{
			Topic: "changes", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}},
		}}}
		c := w.newClient()
		c.id = "connector"
		w.repeat(5*time.Millisecond, func() { _, _ = send[*kmsg.ProduceResponse](c, writer, requestTimeout, req) })
		w.eventually("the producer is reported", func() error {
			d, err := w.machines[writer%nodes].admin().Topic(w.ctx, "changes")
			got := d.WaitingProducers
			if err == nil && (len(got) != 1 || got[0].ClientID != c.id || got[0].RecordsInFlight != 2) {
				err = fmt.Errorf("the description has %+v", got)
			}
			return err
		})
		if w.log.tail(1, "client_id=connector") == "" {
			w.fail("the log does not name the producer")
		}
	})
}
