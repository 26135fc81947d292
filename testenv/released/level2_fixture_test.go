package released

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/tiers/batch"
)

// From release 0.3.0 on, the fixtures use the features of format level 2:
//
//   - Each of transactionTopics has a committed, an aborted and an open transaction of openID.
//   - In "replaced", a policy has replaced the values of the keys in the data set "listed".
//   - The erase request of "erase-waiting" waits for the open transaction. That of "erase-cleaning"
//     has rewritten the segments, and waits for file.delete.delay.ms, except in the state "killed".
//   - The import of "imported" has copied ten records, and has not opened the topic.
var transactionTopics = []string{"transactional", "transactional-object-first", "erase-waiting"}

const (
	openID      = "left-open"
	openTimeout = 15 * time.Minute
)

// transactional returns a producer, which fences the previous one with its ID.
func (n node) transactional(id string) *kgo.Client {
	n.t.Helper()
	cl := n.client(kgo.TransactionalID(id), kgo.TransactionTimeout(openTimeout))
	n.t.Cleanup(cl.Close)
	return cl
}

// begin starts a transaction that writes the keys NAME-0 and NAME-1 to each of transactionTopics.
func (n node) begin(cl *kgo.Client, name string) {
	n.t.Helper()
	must(n.t, cl.BeginTransaction())
	var records []*kgo.Record
	for _, topic := range transactionTopics {
		for i := range 2 {
			key := fmt.Append(nil, name, "-", i)
			records = append(records, &kgo.Record{Topic: topic, Key: key, Value: []byte(topic)})
		}
	}
	must(n.t, cl.ProduceSync(n.t.Context(), records...).FirstErr())
}

// plainBatch is fixtureBatch without a producer.
func plainBatch(t *testing.T, topic string, base int64) []byte {
	t.Helper()
	b, err := batch.Builder{ProducerID: -1}.Build(fixtureRecords(topic, base))
	must(t, err)
	return b
}

// importCommand returns the command that imports the records [0,end) from a Kafka log directory.
func (n node) importCommand(end int64) string {
	t, dir := n.t, n.t.TempDir()
	t.Helper()
	var segment []byte
	for base := int64(0); base < end; base += batchRecords {
		segment = append(segment, plainBatch(t, "imported", base)...)
	}
	must(t, os.Mkdir(dir+"/imported-0", 0o700))
	for name, content := range map[string]string{
		"imported-0/" + strings.Repeat("0", 20) + ".log": string(segment),
		"imported-0/partition.metadata":                  "version: 0\ntopic_id: Zml4dHVyZS10b3BpYy1pZA",
		"replication-offset-checkpoint":                  fmt.Sprintf("0\n1\nimported 0 %d\n", end),
	} {
		must(t, os.WriteFile(dir+"/"+name, []byte(content), 0o600))
	}
	return "import imported --quiet-period 1ms --log-dir " + dir
}
