package released

import (
	"bytes"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// hasLevel3 reports whether the fixtures of a release use the features of format level 3.
func hasLevel3(release string) bool { return levelOf[release] >= 3 }

// checkLevel3 checks the state that does not change by itself.
func (n node) checkLevel3() {
	n.t.Helper()
	n.expect("quota list", "limited")
	n.checkRuled("ana", "eve")
	n.checkCommitted("field-erased", "ana", "eve")
	n.checkReceipts(2, 1)
}

// finishLevel3 follows finishLevel2, which ends the open transaction. It uses each feature again.
func (n node) finishLevel3() {
	n.t.Helper()
	cl := n.client()
	defer cl.Close()
	n.run("quota set --user later --consume 1MiB")
	n.addCustomers(cl, "ruled", "bob", "ida")
	n.eraseCustomer("field-erased", "ana")
	n.await("topic compact ruled --now")
	n.await("topic erase field-waiting --status --wait")
	n.await("topic erase field-erased --status --wait")
}

func (n node) checkFinishedLevel3() {
	n.t.Helper()
	n.expect("quota list", "limited")
	n.expect("quota list", "later")
	n.checkRuled("ana", "eve", "ida")
	n.checkCommitted("field-waiting", "ana", "eve")
	n.checkCommitted("field-erased", "eve")
	n.checkReceipts(3, 3)
}

func (n node) checkRuled(names ...string) {
	n.t.Helper()
	n.checkCommitted("ruled", names...)
	for _, r := range n.consume("ruled", names[len(names)-1]) {
		if bytes.Contains(r.Value, []byte("@")) || !bytes.Contains(r.Value, r.Key) {
			n.t.Errorf("the redacted value of %s is %s", r.Key, r.Value)
		}
	}
}

// checkReceipts checks the number of receipts, and that at least some are complete with one record each.
func (n node) checkReceipts(total, complete int) {
	n.t.Helper()
	receipts, err := client.New(n.admin, nil).EraseReceipts(n.t.Context())
	must(n.t, err)
	for _, r := range receipts {
		if r.State == client.EraseComplete && r.Records == 1 {
			complete--
		}
	}
	if len(receipts) != total || complete > 0 {
		n.t.Errorf("the receipts are %+v", receipts)
	}
}
