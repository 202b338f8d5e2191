// Package sse implements server-side encryption: the master key
// file and the keystream of a chunk.
//
// This package is an implementation detail of BucketDB and is not meant to be used as an API.
package sse

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"regexp"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/textfile"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// KeySize is the length of a key, in bytes.
const KeySize = 32

// Key is a master key, or one that a client keeps: that has no ID.
type Key struct {
	ID    string
	Bytes []byte
}

var keyID = regexp.MustCompile(`^[A-Za-z0-9._-]{1,32}$`)

// NewKey is a line for the file of master keys. Its name is the time.
func NewKey(now time.Time) string {
	b := make([]byte, KeySize)
	rand.Read(b) // never fails
	return now.UTC().Format("20060102-150405") + ":" + base64.StdEncoding.EncodeToString(b)
}

// Parse reads a file of master keys, ID:BASE64 in each line, the current one first. Empty lines and those that begin with # are
// left out. KindInvalid says which line is wrong, and never shows it.
func Parse(text []byte) (keys []Key, err error) {
	seen := map[string]bool{}
	for i, line := range strings.Split(string(textfile.Decode(text)), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		id, encoded, _ := strings.Cut(line, ":")
		raw, err := base64.StdEncoding.DecodeString(strings.TrimSpace(encoded))
		switch {
		case !keyID.MatchString(id):
			return nil, object.Errorf(object.KindInvalid, "line %d does not begin with a key name (1 to 32 characters from A-Z a-z 0-9 . _ -) and a colon", i+1)
		case err != nil || len(raw) != KeySize:
			return nil, object.Errorf(object.KindInvalid, "line %d: key %s is not %d bytes in base64: 'bucketdb encryption-key' generates one", i+1, id, KeySize)
		case seen[id]:
			return nil, object.Errorf(object.KindInvalid, "line %d: duplicate key name %s: data would be read with the wrong key", i+1, id)
		}
		seen[id] = true
		keys = append(keys, Key{id, raw})
	}
	if len(keys) == 0 {
		return nil, object.Errorf(object.KindInvalid, "it has no key: write the output of 'bucketdb encryption-key' into it")
	}
	return keys, nil
}

// New is the cipher of a new chunk.
func (k Key) New() *object.Cipher {
	c := &object.Cipher{Key: k.ID}
	rand.Read(c.Nonce[:])
	_, c.Check = k.derive(c)
	return c
}

// derive is the key of a chunk, and what is told of it.
func (k Key) derive(c *object.Cipher) (key []byte, check [4]byte) {
	b, err := hkdf.Key(sha256.New, k.Bytes, c.Nonce[:], "bucketdb chunk", KeySize+len(check))
	if err != nil { // a length that there cannot be
		panic(err)
	}
	copy(check[:], b[KeySize:])
	return b[:KeySize], check
}

// Fits reports whether a cipher was made with the key.
func (k Key) Fits(c *object.Cipher) bool {
	_, check := k.derive(c)
	return check == c.Check
}

// Stream encrypts, or decrypts, what is given to it piece by piece.
type Stream struct{ s cipher.Stream }

// Stream is that of a chunk from a place in it on. The key has to fit.
func (k Key) Stream(c *object.Cipher, at int64) Stream {
	key, _ := k.derive(c)
	block, err := aes.NewCipher(key)
	if err != nil { // of a key of KeySize bytes
		panic(err)
	}
	at += c.From
	var counter, skipped [aes.BlockSize]byte
	binary.BigEndian.PutUint64(counter[8:], uint64(at/aes.BlockSize))
	s := cipher.NewCTR(block, counter[:])
	s.XORKeyStream(skipped[:at%aes.BlockSize], skipped[:at%aes.BlockSize])
	return Stream{s}
}

// Apply changes the next bytes in place.
func (s Stream) Apply(b []byte) { s.s.XORKeyStream(b, b) }

const saltSize = 16

// Lock is what is kept of a key that a client keeps.
func (k Key) Lock() *object.SSE {
	salt := make([]byte, saltSize, saltSize+sha256.Size)
	rand.Read(salt)
	return &object.SSE{Check: k.sign(salt)}
}

// Opens reports whether it is the key that a file was made with.
func (k Key) Opens(s *object.SSE) bool {
	return len(s.Check) > saltSize && hmac.Equal(k.sign(bytes.Clone(s.Check[:saltSize])), s.Check)
}

func (k Key) sign(salt []byte) []byte {
	m := hmac.New(sha256.New, k.Bytes)
	m.Write(salt)
	return m.Sum(salt)
}
