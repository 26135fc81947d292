package clients

import (
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/admin/client"
)

// compactedLog has clients read a log with a batch that lost its last record, a removed batch, and
// an empty batch at the log end.
func compactedLog(n *node) {
	const topic = "compacted"
	kcat := func(stdin string, args ...string) string {
		return n.must(command{path: "kcat", args: append([]string{"-b", n.Kafka, "-t", topic}, args...), stdin: stdin})
	}
	n.createTopic(topic, map[string]*string{
		"cleanup.policy": new("compact"), "delete.retention.ms": new("0"), "file.delete.delay.ms": new("0"),
	})
	for _, records := range []string{"a:1\nb:1\n", "b:2\n", "b:3\nc:1\n", "c:\n"} {
		kcat(records, "-P", "-K:", "-Z")
	}
	admin := client.New(n.Admin, nil)
	err := admin.Roll(n.ctx, topic, 0)
	wantOffsets := func(want string) {
		n.Helper()
		if err != nil {
			n.Fatal(err)
		}
		if got := kcat("", "-C", "-e", "-q", "-f", "%o "); got != want {
			n.Errorf("kcat read the offsets %q, want %q", got, want)
		}
	}
	for pass := (client.CompactionPass{}); err == nil && pass.Kept != 3; <-time.After(10 * time.Millisecond) {
		pass, err = admin.Compact(n.ctx, topic, 0)
	}
	wantOffsets("0 3 5 ") // compaction keeps the newest record, but an erase request does not

	request, err := admin.StartErase(n.ctx, topic, strings.NewReader("c\n"), client.EraseOptions{})
	for ; err == nil && !request.Ended(); <-time.After(10 * time.Millisecond) {
		var all []client.Erase
		if all, err = admin.Erases(n.ctx, topic); err == nil {
			request = all[0]
		}
	}
	wantOffsets("0 3 ")
	n.script(".venv/bin/python", "compacted_position.py")
	n.passed(1, command{path: n.build("test", ".", "-c"), args: []string{"-test.v", "-test.run=ErasedTail"}})
	n.script(".venv/bin/python", "compacted_legacy.py")
}
