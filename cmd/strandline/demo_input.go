package main

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// maxLine is the longest line of a user's file that becomes one record.
const maxLine = 512 << 10

// digest identifies a record by partition, offset, key, value, headers and timestamp.
type digest [sha256.Size]byte

func digestOf(r *kgo.Record) digest {
	h := sha256.New()
	var n [8]byte
	write := func(b []byte) {
		binary.BigEndian.PutUint64(n[:], uint64(len(b)))
		h.Write(n[:])
		h.Write(b)
	}
	for _, v := range []int64{int64(r.Partition), r.Offset, r.Timestamp.UnixMilli()} {
		binary.BigEndian.PutUint64(n[:], uint64(v))
		h.Write(n[:])
	}
	if r.Key == nil {
		write([]byte("no key"))
	} else {
		write([]byte("a key"))
	}
	write(r.Key)
	write(r.Value)
	for _, x := range r.Headers {
		write([]byte(x.Key))
		write(x.Value)
	}
	return digest(h.Sum(nil))
}

// input calls f for each line of file or, without a file, for count generated records.
func input(file string, count int, f func(*kgo.Record)) error {
	if file == "" {
		generateRecords(count, f)
		return nil
	}
	in, err := os.Open(file)
	if err != nil {
		return err
	}
	return errors.Join(lines(file, in, f), in.Close())
}

// generateRecords produces deterministic machine metrics that compress like real JSON.
func generateRecords(count int, f func(*kgo.Record)) {
	random := rand.New(rand.NewPCG(2026, 1)) //nolint:gosec // made the same every time
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	states := []string{"ok", "ok", "ok", "ok", "degraded", "failed"}
	for i := range count {
		machine := fmt.Sprintf("machine-%03d", random.IntN(300))
		f(&kgo.Record{
			Key: []byte(machine),
			Value: fmt.Appendf(nil, `{"seq":%d,"machine":%q,"state":%q,"load":%.3f,"temperature":%.2f,"trace":"%016x%016x"}`,
				i, machine, states[random.IntN(len(states))], random.Float64(), 40+20*random.NormFloat64(), random.Uint64(), random.Uint64()),
			Headers:   []kgo.RecordHeader{{Key: "source", Value: []byte("demo")}},
			Timestamp: start.Add(time.Duration(i) * 250 * time.Millisecond),
		})
	}
}

// lines makes a record of each line, or several of a line longer than maxLine.
func lines(name string, in io.Reader, f func(*kgo.Record)) error {
	s := bufio.NewScanner(in)
	s.Buffer(nil, maxLine+1)
	s.Split(splitLines(maxLine))
	now, count := time.Now(), 0
	for ; s.Scan(); count++ {
		f(&kgo.Record{Value: bytes.Clone(s.Bytes()), Headers: []kgo.RecordHeader{{Key: "line", Value: fmt.Append(nil, count)}}, Timestamp: now})
	}
	if err := s.Err(); err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	if count == 0 {
		return fmt.Errorf("%s is empty: there is nothing to produce", name)
	}
	return nil
}
