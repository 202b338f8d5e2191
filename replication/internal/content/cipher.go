package content

import (
	"github.com/skshohagmiah/bucketdb/replication/sse"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Cipher is what a new content is encrypted with; nil: it is not.
type Cipher struct {
	key    sse.Key
	Record *object.SSE // of the file's record
}

func (c *Cipher) SSE() *object.SSE {
	if c == nil {
		return nil
	}
	return c.Record
}

// Digest is what may be kept of the SHA-256 of a content: it tells who guesses it that the guess is right.
func (c *Cipher) Digest(sum []byte) []byte {
	if c.SSE().Customer() {
		return nil
	}
	return sum
}

// CustomerCipher is the cover of a client's key, for a content that begins.
func CustomerCipher(key []byte) *Cipher {
	k := sse.Key{Bytes: key}
	return &Cipher{k, k.Lock()}
}

// ClusterCipher is the cover of the cluster's current key.
func (store *Store) ClusterCipher() (*Cipher, error) {
	k, err := store.Keys.Current()
	if err != nil {
		return nil, err
	}
	return &Cipher{k, &object.SSE{}}, nil
}

func ErrCustomer() error {
	return object.Errorf(object.KindPermission, "the object is encrypted with a key that its owner gives with each request (SSE-C): read and replace it through S3, with that key")
}

func errOtherKey() error {
	return object.Errorf(object.KindPermission, "the object was not encrypted with this key")
}

// Unlock gives a reader the key of a content that its client keeps. KindPermission: it is another one.
func (r *Reader) Unlock(key []byte) error {
	k := sse.Key{Bytes: key}
	if !r.Inode().SSE.Customer() || !k.Opens(r.Inode().SSE) {
		return errOtherKey()
	}
	r.key = &k
	return nil
}

// decrypt makes b, which lies in an extent behind skip bytes, what was written.
func (r *Reader) decrypt(e *object.Extent, skip int64, b []byte) error {
	c := e.Cipher
	if c == nil {
		return nil
	}
	k, err := sse.Key{}, error(nil)
	switch {
	case c.Key != "":
		k, err = r.store.Keys.For(c)
	case r.key == nil || !r.key.Fits(c):
		err = ErrCustomer()
	default:
		k = *r.key
	}
	if err == nil {
		k.Stream(c, e.ChunkOffset+skip).Apply(b)
	}
	return err
}

// PartCipher is the cover of a part of an upload, which was begun with s.
func (store *Store) PartCipher(s *object.SSE, key []byte) (*Cipher, error) {
	k := sse.Key{Bytes: key}
	switch {
	case s == nil:
		return nil, nil
	case !s.Customer():
		return store.ClusterCipher()
	case key == nil:
		return nil, ErrCustomer()
	case !k.Opens(s):
		return nil, errOtherKey()
	}
	return &Cipher{k, s}, nil
}
