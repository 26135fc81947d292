package clients

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const transactionsConfig = "groups: {initial_rebalance_delay: 0s}\ndiskless: {flush_interval: 10ms}"

func (n *node) createTransactionTopics() {
	n.createTopic("source", nil)
	n.createTopic("classic", nil)
	n.createTopic("object-first", map[string]*string{"diskless.enable": new("true")})
}

// transactionScript runs a client whose transactions span both kinds of topic.
func transactionScript(interpreter, file string) func(*node) {
	return func(n *node) {
		n.createTransactionTopics()
		n.script(interpreter, file)
	}
}

func (n *node) committed(topic string) string {
	n.Helper()
	return n.must(command{path: "kcat", args: []string{"-b", n.Kafka, "-C", "-t", topic, "-e", "-q"}})
}

// messageCopier runs the copier of Kafka's system tests, which aborts transactions at random.
func messageCopier(n *node) {
	n.createTransactionTopics()
	var want strings.Builder
	for i := range 1000 {
		fmt.Fprintln(&want, i)
	}
	n.must(command{path: "kcat", args: []string{"-b", n.Kafka, "-P", "-t", "source"}, stdin: want.String()})
	for output, mode := range map[string]string{"classic": "", "object-first": "--group-mode --use-group-metadata"} {
		args := fmt.Sprintf("--broker-list %s --input-topic source --input-partition 0 --output-topic %s --max-messages 1000 "+
			"--consumer-group %[2]s --transactional-id %[2]s --transaction-size 50 --enable-random-aborts %s", n.Kafka, output, mode)
		if out, errs, err := n.java("TransactionalMessageCopier", "", strings.Fields(args)...); err != nil {
			n.Fatalf("%s: %v\n%s%s", output, err, tail(out), tail(errs))
		}
		if got := n.committed(output); got != want.String() {
			n.Errorf("%s differs from the source:\n%s", output, tail(got))
		}
	}
}

// transactionsTool inspects and aborts an open transaction with kafka-transactions.
func transactionsTool(n *node) {
	n.createTransactionTopics()
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.Kafka), kgo.TransactionalID("stuck"), kgo.TransactionTimeout(10*time.Minute))
	if err != nil {
		n.Fatal(err)
	}
	defer cl.Close()
	old := time.Now().Add(-time.Hour) // find-hanging examines only producers whose last record is old
	records := []*kgo.Record{{Topic: "classic", Timestamp: old}, {Topic: "object-first", Timestamp: old}}
	if err := errors.Join(cl.BeginTransaction(), cl.ProduceSync(n.ctx, records...).FirstErr()); err != nil {
		n.Fatal(err)
	}
	for _, u := range []use{
		{args: "list", want: `stuck\s+1\s+\d+\s+Ongoing`},
		{args: "describe --transactional-id stuck", want: `stuck\s+\d+\s+0\s+Ongoing\s+600000\s.*(classic-0,object-first-0|object-first-0,classic-0)`},
		{args: "find-hanging --broker-id 1", want: `^Topic\s.*\n$`}, // the coordinator knows it, so it does not hang
		{args: "abort --topic object-first --partition 0 --start-offset 0", want: `^$`},
		{args: "describe-producers --topic classic --partition 0", want: `\n\d+\s+1\s+1\s+-1\s+\d+\s+None`},
	} {
		out, errs, err := n.java("TransactionsCommand", "", append([]string{"--bootstrap-server", n.Kafka}, strings.Fields(u.args)...)...)
		if err != nil || !regexp.MustCompile(u.want).MatchString(out) {
			n.Errorf("%s: %v\n%s%s\nwant %s", u.args, err, tail(out), tail(errs), u.want)
		}
	}
	if err := cl.EndTransaction(n.ctx, kgo.TryCommit); err == nil {
		n.Error("the producer committed after the abort")
	}
}
