package partition

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers/remote"
)

// TestCopyRejectsCorruption: bytes that went bad on disk do not get into the bucket,
// where they would outlive a good copy elsewhere.
func TestCopyRejectsCorruption(t *testing.T) {
	for _, c := range []struct {
		name     string
		at       int64
		reported string
	}{
		{"in a record", 70, "CRC"},
		{"in a leader epoch, which no CRC covers", int64(len(one("record 0"))) + 15, "leader epoch"},
		{"in a base offset, which no CRC covers", int64(len(one("record 0"))) + 7, "offsets"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			d := w.drive()
			d.fill(3)
			d.roll()
			f, err := w.fs.OpenFile("/data/orders-0/h1/00000000000000000000.log", 2, 0)
			if err != nil {
				t.Fatal(err)
			}
			b := make([]byte, 1)
			if _, err := f.ReadAt(b, c.at); err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt([]byte{b[0] ^ 4}, c.at); err != nil {
				t.Fatal(err)
			}
			f.Close()
			d.runAll()
			if v := d.View(); v.RemoteEnd != 0 || len(w.bucket.Keys("")) != 0 {
				t.Fatalf("remote end %d, keys %v", v.RemoteEnd, w.bucket.Keys(""))
			}
			if !strings.Contains(w.noise.String(), c.reported) {
				t.Fatalf("the cause was not logged:\n%s", w.noise)
			}
			d.end()
		})
	}
}

// lyingBucket stores different bytes than it is given, and reports success.
type lyingBucket struct {
	remote.Bucket
	ending string
	lie    func([]byte) []byte
	sent   map[string]uint32 // nil: Stat is accurate
}

func (l lyingBucket) Put(ctx context.Context, key string, body remote.Body, o remote.PutOptions) (remote.Object, error) {
	if !strings.HasSuffix(key, l.ending) {
		return l.Bucket.Put(ctx, key, body, o)
	}
	r, err := body.Open(0, body.Size())
	if err != nil {
		return remote.Object{}, err
	}
	b, err := io.ReadAll(r)
	if err != nil {
		return remote.Object{}, err
	}
	if l.sent != nil {
		l.sent[key] = remote.CRC32C(b)
	}
	return l.Bucket.Put(ctx, key, remote.BytesBody(l.lie(b)), o)
}

// Stat returns the checksum that was sent, like a store that keeps it without verifying the stored
// bytes.
func (l lyingBucket) Stat(ctx context.Context, key string) (remote.Object, error) {
	o, err := l.Bucket.Stat(ctx, key)
	if crc, sent := l.sent[key]; sent {
		o.CRC32C = crc
	}
	return o, err
}

// TestR2ReadBack: an upload counts only once the bucket confirms that it holds the bytes that were
// sent.
func TestR2ReadBack(t *testing.T) {
	flip := func(b []byte) []byte { b = bytes.Clone(b); b[len(b)/2] ^= 4; return b }
	cut := func(b []byte) []byte { return b[:len(b)-1] }
	for _, c := range []struct {
		name   string
		ending string
		lie    func([]byte) []byte
		noCRC  bool
		sent   map[string]uint32
	}{
		{"records flipped", ".log", flip, false, nil},
		{"records flipped, store keeps no CRC", ".log", flip, true, nil},
		{"records cut", ".log", cut, false, nil},
		{"records cut, store echoes the CRC", ".log", cut, false, map[string]uint32{}},
		{"metadata object flipped", ".meta", flip, false, nil},
		{"metadata object flipped, store keeps no CRC", ".meta", flip, true, nil},
		{"metadata object flipped, store echoes the CRC", ".meta", flip, false, map[string]uint32{}},
		{"metadata object cut", ".meta", cut, true, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			if c.noCRC {
				w.bucket.ForgetCRC()
			}
			w.cache.Close()
			w.cache = remote.NewCache(lyingBucket{w.bucket, c.ending, c.lie, c.sent}, remote.CacheOptions{})
			d := w.drive()
			d.fill(3)
			d.roll()
			d.runAll()
			if v := d.View(); v.RemoteEnd != 0 || len(w.rows.keysOf()) != 0 {
				t.Fatalf("remote end %d, rows %v", v.RemoteEnd, w.rows.list())
			}
			if keys := w.bucket.Keys(""); len(keys) != 0 {
				t.Fatalf("left behind: %v", keys)
			}
			d.end()
		})
	}
}
