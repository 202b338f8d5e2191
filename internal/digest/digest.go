// Package digest has the costly hashes of file content. It counts their input, and lets all who need the
// SHA-256 of one body share it.
package digest

import (
	"crypto/md5"
	"crypto/sha256"
	"hash"
	"sync/atomic"
)

var sha256Bytes, md5Bytes atomic.Int64

// SHA256Bytes and MD5Bytes return how many bytes of content this process has hashed.
func SHA256Bytes() int64 { return sha256Bytes.Load() }
func MD5Bytes() int64    { return md5Bytes.Load() }

type counted struct {
	hash.Hash
	bytes *atomic.Int64
}

func (c counted) Write(p []byte) (int, error) {
	c.bytes.Add(int64(len(p)))
	return c.Hash.Write(p)
}

// NewSHA256 is sha256.New.
func NewSHA256() hash.Hash { return counted{sha256.New(), &sha256Bytes} }

// NewMD5 is md5.New.
func NewMD5() hash.Hash { return counted{md5.New(), &md5Bytes} }

// SHA256 is sha256.Sum256.
func SHA256(data []byte) [sha256.Size]byte {
	sha256Bytes.Add(int64(len(data)))
	return sha256.Sum256(data)
}
