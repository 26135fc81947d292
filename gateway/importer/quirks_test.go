package importer

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/strandline-io/strandline/tiers/batch"
)

// The prefixes of the keys whose batches a quirky source changes. The batches must be uncompressed.
const (
	wrongTime    = "wrong-time"    // the max timestamp is -1
	wrongOffsets = "wrong-offsets" // all records have the first offset
	noBatch      = "no-batch"      // compaction has removed the batch
)

// quirks makes a node serve what other brokers do, by changing its responses on their way to the importer.
type quirks struct {
	unlisted sync.Map // the names of groups
}

func (q *quirks) dialer() kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		broker, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		near, far := net.Pipe()
		requests := make(chan []byte, 100) // a pipe has no buffer for pipelined requests
		go func() {
			defer close(requests)
			defer broker.Close()
			for req := readFrame(far); req != nil; req = readFrame(far) {
				requests <- req
			}
		}()
		go func() {
			for req := range requests {
				if resp := q.exchange(broker, req); resp == nil || writeFrame(far, resp) != nil {
					_ = far.Close()
				}
			}
		}()
		return near, nil
	})
}

func readFrame(r io.Reader) []byte {
	var size uint32
	if binary.Read(r, binary.BigEndian, &size) != nil {
		return nil
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(r, frame); err != nil {
		return nil
	}
	return frame
}

func writeFrame(w io.Writer, frame []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	return err
}

// exchange returns the response to a request, or nil. The versions that it changes have flexible headers.
func (q *quirks) exchange(broker net.Conn, frame []byte) []byte {
	if writeFrame(broker, frame) != nil {
		return nil
	}
	out, req := readFrame(broker), kmsg.RequestForKey(int16(binary.BigEndian.Uint16(frame)))
	if out == nil || req.Key() != kmsg.Fetch.Int16() && req.Key() != kmsg.ListGroups.Int16() {
		return out
	}
	const responseBody = 5
	requestBody := 11 + int(binary.BigEndian.Uint16(frame[8:]))
	req.SetVersion(int16(binary.BigEndian.Uint16(frame[2:])))
	resp := req.ResponseKind()
	if req.ReadFrom(frame[requestBody:]) != nil || resp.ReadFrom(out[responseBody:]) != nil {
		return nil
	}
	switch resp := resp.(type) {
	case *kmsg.ListGroupsResponse:
		resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool {
			_, hidden := q.unlisted.Load(g.Group)
			return hidden
		})
	case *kmsg.FetchResponse:
		if distortFetch(req.(*kmsg.FetchRequest), resp) {
			return q.exchange(broker, req.AppendTo(slices.Clone(frame[:requestBody])))
		}
	}
	return resp.AppendTo(slices.Clone(out[:responseBody]))
}

// distortFetch reports whether it has moved req past missing batches, as a broker skips to the next one.
func distortFetch(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) (again bool) {
	for i, t := range resp.Topics {
		for j, p := range t.Partitions {
			var kept []byte
			next := p.LastStableOffset
			for b := range batch.Split(p.RecordBatches) {
				kept, next = append(kept, distort(b)...), int64(b.Next())
			}
			t.Partitions[j].RecordBatches = kept
			if len(kept) == 0 && next < p.LastStableOffset {
				req.Topics[i].Partitions[j].FetchOffset, again = next, true
			}
		}
	}
	return again
}

func distort(b batch.Batch) []byte {
	out := slices.Clone(b.Bytes)
	switch {
	case b.Count == 0 || b.Control():
		return out
	case bytes.Contains(out, []byte(noBatch)):
		return nil
	case bytes.Contains(out, []byte(wrongTime)):
		binary.BigEndian.PutUint64(out[maxTimestampAt:], 1<<64-1)
	case bytes.Contains(out, []byte(wrongOffsets)) && b.Count == b.LastOffsetDelta+1:
		for rest := out[batch.HeaderSize:]; len(rest) > 0; {
			length, n := binary.Varint(rest)
			_, timestampBytes := binary.Varint(rest[n+1:])
			rest[n+1+timestampBytes] = 0
			rest = rest[n+int(length):]
		}
	}
	return withChecksum(out)
}

func hasKey(r *kgo.Record, prefix string) bool { return strings.HasPrefix(string(r.Key), prefix) }
