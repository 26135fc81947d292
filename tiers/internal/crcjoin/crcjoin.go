// Package crcjoin computes the CRC-32C of concatenated data from the checksums of its parts.
package crcjoin

import (
	"hash/crc32"
	"math/bits"
)

// Join returns the CRC-32C of a||b from those of a and b and the length of b. A CRC is a polynomial
// over GF(2), and appending n bytes multiplies that of a by x^(8n).
func Join(a, b uint32, lenB int64) uint32 {
	for ; lenB > 0; lenB &= lenB - 1 {
		a = multiply(a, powers[bits.TrailingZeros64(uint64(lenB))])
	}
	return a ^ b
}

// powers[i] is the factor for 2^i bytes.
var powers = func() (p [63]uint32) { //nolint:gochecknoglobals // a constant table
	p[0] = one >> 8
	for i := 1; i < len(p); i++ {
		p[i] = multiply(p[i-1], p[i-1])
	}
	return p
}()

// one is the polynomial 1. Higher powers of x are in lower bits.
const one = 1 << 31

// multiply returns a times b, modulo the Castagnoli polynomial.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		if a&one != 0 {
			product ^= b
		}
		b = b>>1 ^ b&1*crc32.Castagnoli
	}
	return product
}
