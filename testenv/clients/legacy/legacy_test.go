package legacy

import (
	"os"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sarama 1.45 sends -1 as the max timestamp.
func TestSarama(t *testing.T) {
	for codec := sarama.CompressionNone; codec <= sarama.CompressionZSTD; codec++ {
		topic, config := "sarama-"+codec.String(), sarama.NewConfig()
		config.Producer.Return.Successes, config.Producer.Compression = true, codec
		client, err := sarama.NewClient([]string{os.Getenv("STRANDLINE_TEST_BROKER")}, config)
		must(t, err)
		defer client.Close()
		producer, err := sarama.NewSyncProducerFromClient(client)
		must(t, err)
		defer producer.Close()
		for range 5 {
			_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(topic)})
			must(t, err)
		}
		if offset, err := client.GetOffset(topic, 0, time.Now().Add(-time.Hour).UnixMilli()); err != nil || offset != 0 {
			t.Errorf("%s: lookup by time returned %d, %v", topic, offset, err)
		}
		consumer, err := sarama.NewConsumerFromClient(client)
		must(t, err)
		partition, err := consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)
		must(t, err)
		defer partition.Close()
		for offset := range int64(5) {
			if m := <-partition.Messages(); m.Offset != offset || string(m.Value) != topic {
				t.Errorf("%s: got %+v at offset %d", topic, m, offset)
			}
		}
	}
}

// kafka-go's Conn sends the time of the last message as the max timestamp.
func TestKafkaGoConn(t *testing.T) {
	conn, err := kafka.DialLeader(t.Context(), "tcp", os.Getenv("STRANDLINE_TEST_BROKER"), "kafka-go", 0)
	must(t, err)
	defer conn.Close()
	now := time.Now()
	_, err = conn.WriteMessages(kafka.Message{Value: []byte("new"), Time: now}, kafka.Message{Value: []byte("old"), Time: now.AddDate(0, 0, -8)})
	must(t, err)
	if offset, err := conn.ReadOffset(now.Add(-time.Hour)); err != nil || offset != 0 {
		t.Errorf("lookup by time returned %d, %v", offset, err)
	}
}
