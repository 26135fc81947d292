package released

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// writeLevel3 stores what the comment of customerTopics describes. open is in a transaction.
func (n node) writeLevel3(open *kgo.Client) {
	cl := n.client()
	defer cl.Close()
	for _, topic := range customerTopics {
		n.run("topic create --set retention.ms=-1 --set file.delete.delay.ms=0 " + topic)
		n.addCustomers(cl, topic, "ana", "bob", "eve")
		n.upload(topic)
	}
	n.run("quota set --user limited --produce 3MiB --bucket-read 5MiB")
	n.run("policy activate ruled --uncompacted --max-percent 100 --yes --rules " + n.tempFile(customerRules))
	n.await("topic compact ruled --now")
	n.eraseCustomer("field-erased", "bob")
	n.await("topic erase field-erased --status --wait")
	n.addCustomers(open, "field-waiting", "aborted")
	n.eraseCustomer("field-waiting", "bob")
	n.awaitErase("field-waiting", client.EraseRewriting)
}
