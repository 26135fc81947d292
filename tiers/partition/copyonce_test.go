package partition

import (
	"strings"
	"testing"
)

// A segment of large batches is uploaded with the checksums from its appends, without a validating read.
func TestCopyWithAppendedSumsRejectsCorruption(t *testing.T) {
	large := strings.Repeat("x", 200_000)
	size := int64(len(one(large)))
	for name, at := range map[string]int64{
		"record": size + 100_000, "base offset": size + 7, "length": size + 11, "leader epoch": size + 15,
		"CRC": size + 18, "timestamp": size + 42,
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			d := w.drive()
			for range 3 {
				if err := d.append(one(large))[0].err; err != nil {
					t.Fatal(err)
				}
			}
			d.roll()
			f, err := w.fs.OpenFile("/data/orders-0/h1/00000000000000000000.log", 2, 0)
			if err != nil {
				t.Fatal(err)
			}
			b := make([]byte, 1)
			if _, err := f.ReadAt(b, at); err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt([]byte{b[0] ^ 4}, at); err != nil {
				t.Fatal(err)
			}
			f.Close()
			d.runAll()
			if v := d.View(); v.RemoteEnd != 0 || len(w.bucket.Keys("")) != 0 {
				t.Fatalf("remote end %d, keys %v", v.RemoteEnd, w.bucket.Keys(""))
			}
			if !strings.Contains(w.noise.String(), "the batch at byte") {
				t.Fatalf("the cause was not logged:\n%s", w.noise)
			}
			d.end()
		})
	}
}
