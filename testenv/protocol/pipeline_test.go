package protocol

import (
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/testenv"
	"github.com/strandline-io/strandline/testenv/internal/drive"
	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/fsys"
)

// The requests that arrive on a connection during one sync share the next one.
func TestPipelinedProducesShareASync(t *testing.T) {
	n := testenv.Start(t)
	n.CreateTopic("t", 2, nil)
	ctx, cancel := n.Context()
	defer cancel()
	var syncs, writes atomic.Int32
	stalled, queued := make(chan struct{}), make(chan struct{})
	await := func(c <-chan struct{}) {
		select {
		case <-c:
		case <-ctx.Done():
		}
	}
	n.FS.OnOp(func(op fsys.Op) {
		segment := strings.HasSuffix(op.Name, ".log")
		if segment && op.Kind == fsys.OpWrite { // a group commit is one write, synced here or in the journal
			writes.Add(1)
		}
		if op.Kind != fsys.OpSyncData || !segment && !strings.HasSuffix(op.Name, ".journal") {
			return
		}
		switch syncs.Add(1) {
		case 1:
			close(stalled)
			await(queued)
		case 2: // of partition 1, whose request is the last
			close(queued)
		}
	})
	conn, err := net.Dial("tcp", n.KafkaAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for i, partition := range []int32{0, 0, 0, 0, 0, 0, 1} {
		records := drive.GoodBatch(t, batch.Builder{ProducerID: 1, BaseSequence: int32(i % 6)}, 1)
		req := &kmsg.ProduceRequest{Version: 7, Acks: -1, TimeoutMillis: 300_000, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: records}}},
		}}
		if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, int32(i))); err != nil {
			t.Fatal(err)
		}
		await(stalled)
	}
	for i, want := range []int64{0, 1, 2, 3, 4, 5, 0} {
		var head struct{ Size, Correlation int32 }
		if err := binary.Read(conn, binary.BigEndian, &head); err != nil {
			t.Fatal(err)
		}
		resp := kmsg.ProduceResponse{Version: 7}
		body, err := io.ReadAll(io.LimitReader(conn, int64(head.Size-4)))
		if err != nil || resp.ReadFrom(body) != nil || int(head.Correlation) != i || resp.Topics[0].Partitions[0].BaseOffset != want {
			t.Fatalf("response %d: %+v, %+v, %v", i, head, resp, err)
		}
	}
	if got := writes.Load(); got != 3 || syncs.Load() < 3 {
		t.Errorf("%d group commits with %d syncs, want 3: one for the first request, one for the next five, one for the other partition", got, syncs.Load())
	}
}
