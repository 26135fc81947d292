package released

import (
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

// From release 0.4.0 on, the fixtures use the features of format level 3:
//
//   - Each of customerTopics had the records of ana, bob and eve.
//   - The rules of "ruled" have dropped bob, and redacted the others' addresses.
//   - A complete request with a receipt has erased bob from "field-erased", by field.
//   - The same request for "field-waiting" waits for the open transaction.
//   - The user "limited" has a quota.
var customerTopics = []string{"ruled", "field-erased", "field-waiting"}

const customerRules = `
- drop: value.customer == "bob"
- redact: [email]
`

// addCustomers produces one JSON record for each name, which is also its key.
func (n node) addCustomers(cl *kgo.Client, topic string, names ...string) {
	n.t.Helper()
	var records []*kgo.Record
	for _, name := range names {
		value := fmt.Appendf(nil, `{"customer":%q,"email":"%[1]s@example.org"}`, name)
		records = append(records, &kgo.Record{Topic: topic, Key: []byte(name), Value: value})
	}
	must(n.t, cl.ProduceSync(n.t.Context(), records...).FirstErr())
}

// eraseCustomer starts a request by field.
func (n node) eraseCustomer(topic, name string) {
	n.t.Helper()
	n.run("topic erase " + topic + " --field customer --yes --keys-file " + n.tempFile(name+"\n"))
}

func (n node) tempFile(content string) string {
	n.t.Helper()
	file := n.t.TempDir() + "/file"
	must(n.t, os.WriteFile(file, []byte(content), 0o600))
	return file
}
