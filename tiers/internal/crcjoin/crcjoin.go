// Package crcjoin computes the CRC-32C of concatenated data from the checksums of its parts.
package crcjoin

import "hash/crc32"

// Join returns the CRC-32C of a||b from those of a and b and the length of b. A CRC is a polynomial
// over GF(2), and appending n bytes multiplies that of a by x^(8n).
func Join(a, b uint32, lenB int64) uint32 {
	for power := uint32(one >> 8); lenB > 0; lenB >>= 1 {
		if lenB&1 != 0 {
			a = multiply(a, power)
		}
		power = multiply(power, power)
	}
	return a ^ b
}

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
