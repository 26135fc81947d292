package released

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv/await"
)

// writeLevels stores the features of every format level.
func (n node) writeLevels(root string) {
	open := n.writeLevel2(root)
	n.writeLevel3(open)
	n.writeLevel4(open)
	n.writeRewritten()
}

// writeLevel4 stores what the comment of trashedTopics describes. open is in a transaction.
func (n node) writeLevel4(open *kgo.Client) {
	const create = "topic create --set retention.ms=-1 --set strandline.undo.ms=3153600000000 "
	n.run(create + "merged --set local.retention.bytes=0")
	for base := int64(0); base < 15; base += batchRecords {
		n.fill("merged", base, base+batchRecords)
		n.upload("merged")
	}
	n.run("topic merge merged")

	n.run(create + "keyed-thinned")
	n.fill("keyed-thinned", 0, 10)
	rules := n.tempFile("- thin: {every: 1d}")
	n.run("policy activate keyed-thinned --uncompacted --max-percent 100 --yes --rules " + rules)
	n.await("topic compact keyed-thinned --now")

	for _, topic := range trashedTopics {
		n.run(create + topic)
		n.fill(topic, 0, 5)
		n.upload(topic)
		n.fill(topic, 5, 10)
		n.upload(topic)
		n.run(fmt.Sprintf("group reset-offsets audit --topic %s/0 --to %d --yes", topic, trashedOffset))
	}
	n.run("topic trim trash-trim/0 --to 7 --yes")
	n.run("topic purge trash-purge --yes")
	n.run("topic delete trash-delete --yes")
	n.await("topic restore trash-delete --dry-run") // waits for the upload

	cl := n.client()
	defer cl.Close()
	n.run(create + "trash-pending")
	n.addCustomers(cl, "trash-pending", "ana")
	n.upload("trash-pending")
	n.addCustomers(open, "trash-pending", "aborted")
	n.addCustomers(cl, "trash-pending", "eve")
	n.run("topic delete trash-pending --yes")
	await.True(n.t, "the upload waits for the transaction", func() bool {
		return strings.Contains(n.run("trash list"), "the upload waits")
	})
}
