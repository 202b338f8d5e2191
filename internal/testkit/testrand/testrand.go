// Package testrand gives tests randomness that can be repeated.
package testrand

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Env names the variable that fixes the seed of a run.
const Env = "BUCKETDB_SEED"

// Seed returns the seed of a test, and logs how to get it again. Without Env it is random. Tests of
// one run get different seeds, and a test gets the same one whichever others run.
func Seed(t testing.TB) uint64 {
	t.Helper()
	run := rand.Uint64()
	if given := os.Getenv(Env); given != "" {
		var err error
		if run, err = strconv.ParseUint(given, 10, 64); err != nil {
			t.Fatalf("%s must be a whole number: %v", Env, err)
		}
	}
	t.Logf("%s=%d", Env, run)
	name := fnv.New64a()
	name.Write([]byte(t.Name()))
	return run ^ name.Sum64()
}

// New returns a generator seeded by Seed. It is not safe for concurrent use.
func New(t testing.TB) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(Seed(t), 0))
}

// Bytes returns the first n bytes of Reader(seed).
func Bytes(seed uint64, n int) []byte {
	b := make([]byte, n)
	_, _ = Reader(seed).Read(b) // fills b and never fails
	return b
}

// Reader returns an endless stream that does not compress. It is an AES key stream because that is
// computed in assembly: the race detector slows the generators of math/rand to a few MB/s.
func Reader(seed uint64) io.Reader {
	key := binary.BigEndian.AppendUint64(make([]byte, 8), seed)
	block, _ := aes.NewCipher(key) // 16 bytes are a valid key
	return keyStream{cipher.NewCTR(block, make([]byte, aes.BlockSize))}
}

type keyStream struct{ cipher.Stream }

func (s keyStream) Read(b []byte) (int, error) {
	clear(b)
	s.XORKeyStream(b, b)
	return len(b), nil
}
