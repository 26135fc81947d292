package crcjoin

import "hash/crc32"

// ChunkSize is the number of bytes that each checksum of Chunks covers. It equals remote.ChunkSize.
const ChunkSize = 256 << 10

// Chunks holds the CRC-32C of every ChunkSize bytes of a growing file. The zero value is an empty file.
type Chunks struct {
	Size int64
	Sums []uint32
}

// Add appends p to the file.
func (c *Chunks) Add(p []byte) {
	for len(p) > 0 {
		used := int(c.Size % ChunkSize)
		if used == 0 {
			c.Sums = append(c.Sums, 0)
		}
		n, last := min(len(p), ChunkSize-used), &c.Sums[len(c.Sums)-1]
		*last = crc32.Update(*last, crc32.MakeTable(crc32.Castagnoli), p[:n])
		c.Size, p = c.Size+int64(n), p[n:]
	}
}

// Whole returns the CRC-32C of the file.
func (c *Chunks) Whole() (crc uint32) {
	for i, sum := range c.Sums {
		crc = Join(crc, sum, min(ChunkSize, c.Size-int64(i)*ChunkSize))
	}
	return crc
}
