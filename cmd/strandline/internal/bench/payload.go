package bench

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
)

// A payload's header holds, in big-endian order, the magic, run, producer, sequence number and the
// CRC-32C of all other bytes.
const (
	payloadMagic = "SLBN"
	payloadHead  = 4 + 8 + 4 + 8 + 4
	payloadCRC   = payloadHead - 4
)

// MinRecordSize is the size of the smallest record that carries a number.
const MinRecordSize = payloadHead

// Payload contents after the header.
const (
	FillRandom = "random" // does not compress
	FillText   = "text"   // compresses about as JSON lines do
)

// stamp identifies the record that a payload belongs to.
type stamp struct {
	run      uint64
	producer uint32
	number   uint64
}

var errNoStamp = errors.New("the record was not written by strandline bench")

// castagnoli returns the shared CRC-32C table. Ledgers and producers call it once.
func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// writeStamp writes s and the checksum into the head of a payload.
func writeStamp(b []byte, s stamp, table *crc32.Table) {
	be := binary.BigEndian
	copy(b, payloadMagic)
	be.PutUint64(b[4:], s.run)
	be.PutUint32(b[12:], s.producer)
	be.PutUint64(b[16:], s.number)
	be.PutUint32(b[payloadCRC:], sum(b, table))
}

func sum(b []byte, table *crc32.Table) uint32 {
	return crc32.Update(crc32.Checksum(b[:payloadCRC], table), table, b[payloadHead:])
}

// open decodes a payload's header. It returns errNoStamp for a record from another producer.
func open(b []byte, table *crc32.Table) (stamp, error) {
	if len(b) < payloadHead || string(b[:4]) != payloadMagic {
		return stamp{}, errNoStamp
	}
	be := binary.BigEndian
	if want, got := be.Uint32(b[payloadCRC:]), sum(b, table); want != got {
		return stamp{}, fmt.Errorf("the payload's checksum is %08x, expected %08x", got, want)
	}
	return stamp{run: be.Uint64(b[4:]), producer: be.Uint32(b[12:]), number: be.Uint64(b[16:])}, nil
}

// fill generates the content of a payload deterministically from seed.
func fill(b []byte, how string, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 1)) //nolint:gosec // content to send, not a secret
	if how == FillText {
		words := []string{`{"user":"`, `","state":"`, `ok`, `degraded`, `","load":`, `,"temperature":`, `,"path":"/var/lib/`, `"}`}
		for n := 0; n < len(b); {
			n += copy(b[n:], words[random.IntN(len(words))])
			if n < len(b) {
				n += copy(b[n:], fmt.Sprint(random.IntN(10_000)))
			}
		}
		return
	}
	var word [8]byte
	for n := 0; n < len(b); {
		binary.LittleEndian.PutUint64(word[:], random.Uint64())
		n += copy(b[n:], word[:])
	}
}
