package transactions

// What a producer learns when it repeats a commit after a rebuild.

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/internal/drive"
)

// lostResponse commits, and leaves the producer as if the response had not arrived.
func (p *txnProducer) lostResponse() {
	p.t.Helper()
	id, epoch := p.id, p.epoch
	p.commit()
	p.id, p.epoch = id, epoch
}

func TestX9RepeatedCommitGetsTheTruth(t *testing.T) {
	inEveryMode(t, func(t *testing.T, modern bool, settings map[string]string) {
		t.Helper()
		n := startLog(t, 2, settings)
		start := func(name string, earlier bool) *txnProducer {
			p := newTxnProducer(t, n, name, modern)
			p.write(0, fmt.Sprint(name, " earlier"))
			p.want(p.end(earlier), nil)
			p.write(1, name)
			return p
		}
		committed, open, replaced := start("committed", false), start("open", true), start("replaced", false)
		committed.lostResponse()
		stale := *replaced
		replaced.want(replaced.init(time.Minute), nil)
		traceless := newTxnProducer(t, n, "traceless", modern)
		replaced.write(0, "successor")
		replaced.commit()
		forced := start("forced", true)
		newTxnProducer(t, n, "forced", modern)

		// A node records the time of a rebuild in whole seconds, and the markers must precede it.
		<-time.After(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
		if settings == nil {
			n.Shutdown()
			n = withoutDatabase(t, n, n.FS, n.Bucket)
		} else {
			n = n.Rebuild()
		}
		aborted := kerr.InvalidProducerIDMapping
		if settings == nil && !modern { // it could be the rest of the earlier commit
			aborted = kerr.TransactionalIDAuthorizationFailed
		}
		for p, want := range map[*txnProducer]error{
			committed: nil, open: aborted, forced: kerr.InvalidProducerIDMapping,
			&stale: kerr.ProducerFenced, traceless: kerr.TransactionalIDAuthorizationFailed,
		} {
			p.moveTo(n)
			p.want(p.end(true), want)
		}
		committed.want(committed.add(0), kerr.InvalidProducerIDMapping)
		wantVisible(t, n, 1, "committed")

		// The node has forgotten that it aborted the transaction, and must still not report a success.
		n = n.Restart()
		open.moveTo(n)
		if open.end(true) == nil {
			t.Error("the aborted transaction is reported as committed after a restart")
		}
	})
}

// The marker is only in the bucket, and far from both the log end and any record of its time.
func TestX9MarkerIsFoundInTheBucket(t *testing.T) {
	n := startLog(t, 1, nil)
	a, b := newTxnProducer(t, n, "a", false), newTxnProducer(t, n, "b", false)
	a.write(0, "committed")
	a.commit()
	b.write(0, "aborted")
	b.abort()
	var old []*kgo.Record
	for range 3000 {
		old = append(old, &kgo.Record{
			Topic: "log", Value: []byte(strings.Repeat("x", 1000)), Timestamp: time.Now().Add(-time.Hour),
		})
	}
	plain := drive.Client(t, n, kgo.ProducerBatchCompression(kgo.NoCompression()))
	must(t, plain.ProduceSync(t.Context(), old...).FirstErr())
	n.Shutdown()
	n = n.Rebuild()
	a.moveTo(n)
	b.moveTo(n)
	a.commit()
	b.want(b.end(true), kerr.InvalidProducerIDMapping)
}

// Without a rebuild, the answer is Kafka's.
func TestX9UnknownProducerWithoutARebuild(t *testing.T) {
	t.Parallel()
	p := newTxnProducer(t, testenv.Start(t), "a", false)
	p.name = "b"
	p.want(p.end(true), kerr.InvalidProducerIDMapping)
}
