package content

import (
	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Cipher is the encryption context of new content. A nil Cipher means no encryption.
type Cipher struct {
	key    sse.Key
	Record *object.SSE    // stored in the file's inode
	given  *object.Cipher // see Encrypted
}

// SSE returns the record to store in the inode, or nil without encryption.
func (c *Cipher) SSE() *object.SSE {
	if c == nil {
		return nil
	}
	return c.Record
}

// Digest returns the content's SHA-256 if it may be stored. With SSE-C it returns nil, because the
// hash would confirm a guess of the plaintext.
func (c *Cipher) Digest(sum []byte) []byte {
	if c.SSE().Customer() {
		return nil
	}
	return sum
}

// CustomerCipher returns an encryption context for new content under a client's key (SSE-C).
func CustomerCipher(key []byte) *Cipher {
	k := sse.Key{Bytes: key}
	return &Cipher{key: k, Record: k.Lock()}
}

// ClusterCipher returns an encryption context under the cluster's current key.
func (store *Store) ClusterCipher() (*Cipher, error) {
	k, err := store.Keys.Current()
	if err != nil {
		return nil, err
	}
	return &Cipher{key: k, Record: &object.SSE{}}, nil
}

// PartCipher returns the encryption context for a part of a multipart upload created with s.
func (store *Store) PartCipher(s *object.SSE, key []byte) (*Cipher, error) {
	k := sse.Key{Bytes: key}
	switch {
	case s == nil:
		return nil, nil
	case !s.Customer():
		return store.ClusterCipher()
	case key == nil:
		return nil, ErrCustomerKeyRequired()
	case !k.Opens(s):
		return nil, errWrongKey()
	}
	return &Cipher{key: k, Record: s}, nil
}

// ErrCustomerKeyRequired returns the KindPermission error for access to an SSE-C object without its key.
func ErrCustomerKeyRequired() error {
	return object.Errorf(object.KindPermission,
		"the object is encrypted with a customer-provided key (SSE-C): read or replace it through S3 with that key")
}

func errWrongKey() error {
	return object.Errorf(object.KindPermission, "the object was not encrypted with this key")
}

// Unlock supplies the key of an SSE-C object. It returns KindPermission if the key is wrong.
func (r *Reader) Unlock(key []byte) error {
	k := sse.Key{Bytes: key}
	if !r.Inode().SSE.Customer() || !k.Opens(r.Inode().SSE) {
		return errWrongKey()
	}
	r.key = &k
	return nil
}

// decrypt decrypts b in place. b starts skip bytes into the extent.
func (r *Reader) decrypt(e *object.Extent, skip int64, b []byte) error {
	c := e.Cipher
	if c == nil || c.Key == "" && r.undecrypted {
		return nil
	}
	k, err := sse.Key{}, error(nil)
	switch {
	case c.Key != "":
		k, err = r.store.Keys.For(c)
	case r.key == nil || !r.key.Fits(c):
		err = ErrCustomerKeyRequired()
	default:
		k = *r.key
	}
	if err == nil {
		k.Stream(c, e.ChunkOffset+skip).Apply(b)
	}
	return err
}

// encryptSmall encrypts data in place, and returns it as a body with one inline extent. Inline content
// would be changed in place, which would mix keystreams.
func (c *Cipher) encryptSmall(data []byte) namespace.Body {
	e := object.Extent{Length: int64(len(data)), Data: data, Cipher: c.extentCipher(0)}
	c.encrypt(e.Cipher, e.Data)
	return namespace.Body{Size: e.Length, Content: types.NewContentID(), Extents: []object.Extent{e}}
}
