package control

import (
	"encoding/binary"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// keyEncryption is followed by the number of a bucket's root directory (8 bytes) → Encryption. That of number 0 says that
// something in the cluster may be encrypted, and stays for ever.
const keyEncryption = 'C'

// Encryption says of a bucket that what is written in it is encrypted, whether the request asks for that or not.
type Encryption struct {
	Bucket object.InodeID `cbor:"-"` // its root directory; in the key
	// Algorithm is 1, AES-256; of bucket 0 it is 0.
	Algorithm uint8 `cbor:"1,keyasint,omitempty"`
}

const aes256 = 1

// SetEncryption has what is written in a bucket encrypted, or no longer. With bucket 0 it lets clients ask for encryption.
type SetEncryption struct {
	Bucket object.InodeID `cbor:"1,keyasint,omitempty"`
	Off    bool           `cbor:"2,keyasint,omitempty"`
}

func encryptionKey(bucket object.InodeID) []byte {
	return binary.BigEndian.AppendUint64([]byte{keyEncryption}, uint64(bucket))
}

func (s *change) setEncryption(c *SetEncryption) *Result {
	if c.Off {
		if c.Bucket != 0 {
			s.put(encryptionKey(c.Bucket), nil, nil)
		}
		return done()
	}
	if n := olderThan(s.nodes(), formats.Encryption.Protocol()); n != nil {
		return failf(object.KindVersion, "node %s runs a release that cannot read encrypted data: upgrade it first", n.ID)
	}
	s.store(encryptionKey(0), &Encryption{})
	if c.Bucket != 0 {
		s.store(encryptionKey(c.Bucket), &Encryption{Algorithm: aes256})
	}
	s.bump() // who has an older map does not know it
	return done()
}

// knowsEncryption refuses a node of a release that would take what is encrypted for the content itself.
func (s *change) knowsEncryption(id NodeID, v Versions) *Result {
	if formats.Encryption.In(v.Max) {
		return nil
	}
	_, some, err := s.txn.Get(encryptionKey(0))
	switch {
	case err != nil:
		s.err = err
		return done()
	case some:
		return failf(object.KindVersion, "node %s runs a release that cannot read encrypted data, which this cluster has: upgrade it", id)
	}
	return nil
}

func decodeEncryption(key, b []byte) (*Encryption, error) {
	e := &Encryption{}
	if err := decode("encryption", b, e); err != nil {
		return nil, err
	}
	if len(key) != 8 || e.Algorithm > aes256 {
		return nil, damaged("encryption", "algorithm %d, for %x", e.Algorithm, key)
	}
	e.Bucket = object.InodeID(binary.BigEndian.Uint64(key))
	return e, nil
}

// Encrypts reports whether what is written in a bucket, named by its root directory, is encrypted; of bucket 0, whether clients may ask for it.
func (s *State) Encrypts(bucket object.InodeID) bool {
	return slices.ContainsFunc(s.Encrypted, func(e *Encryption) bool { return e.Bucket == bucket })
}
