package arena

import "hash/crc32"

// A buffer's sum is its CRC32C without the inversions before and after. That is linear, so an overwrite
// changes it by the sum of the difference, and need not read the other bytes.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// extendSum returns the sum after p has been appended.
func extendSum(sum uint32, p []byte) uint32 { return ^crc32.Update(^sum, castagnoli, p) }

// padSum is extendSum for so many zeros. Each multiplies the sum by x^8.
func padSum(sum uint32, zeros int) uint32 {
	for i := 0; zeros > 0; i, zeros = i+1, zeros>>1 {
		if zeros&1 != 0 {
			sum = multiply(sum, zeroFactors[i])
		}
	}
	return sum
}

// zeroFactors has the factor for 2^i zeros.
var zeroFactors = func() (factors [24]uint32) {
	factors[0] = 1 << (31 - 8)
	for i := 1; i < len(factors); i++ {
		factors[i] = multiply(factors[i-1], factors[i-1])
	}
	return factors
}()

// multiply returns the product of two polynomials modulo that of the CRC. The highest bit stands for x^0.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b & -(a >> 31)
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return product
}
