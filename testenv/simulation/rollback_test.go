package simulation

import (
	"strings"
	"testing"
	"time"
)

func TestClusterRebuiltFromARolledBackBucketDeletesNothing(t *testing.T) {
	directed(t, func(w *world, a, b, c *machine) {
		p := w.createOn("t", settings{"retention.ms": "60000"}, a, b, c)
		w.produce(p, "kept")
		w.uploadAll(p, 1)
		older := w.bucket.Clone()
		w.must(a.configure(p, settings{"retention.ms": "-1"}))
		w.stopNodes(a, b, c)
		w.sleep(2 * time.Minute)
		w.bucket = older
		logged := w.log.length()
		w.rebuild(true)
		report := strings.Join(w.log.since(logged), "\n")
		w.require(!strings.Contains(report, "nothing is missing") && strings.Contains(report, "--previous-control"),
			"the report is %s", report)
		w.startNodes(a, b, c)
		w.awaitLeader(p)
		w.sleep(time.Minute)
		w.wantValues(p, "kept")

		w.must(w.resumeDeletion())
		w.awaitEqual("the log start", func() any { return p.row().LogStart }, 1)
	})
}
