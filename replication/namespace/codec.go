package namespace

import (
	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// codec is CBOR (RFC 8949) with integer keys: compact, and a field may be added
// without breaking what is stored. Names are any bytes, so text is not checked
// for UTF-8; a Cascade nests once for each directory of a key.
var codec = func() (c struct {
	enc cbor.UserBufferEncMode
	dec cbor.DecMode
}) {
	var err error
	if c.enc, err = (cbor.EncOptions{Sort: cbor.SortBytewiseLexical}).UserBufferEncMode(); err != nil {
		panic(err) // the options above are constant
	}
	if c.dec, err = (cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid, MaxNestedLevels: 2 * object.MaxKey}).DecMode(); err != nil {
		panic(err)
	}
	return c
}()

// eachRecord decodes the records whose keys start with prefix, until fn returns false.
func eachRecord[T any](r meta.Reader, prefix []byte, fn func(key []byte, rec *T) bool) error {
	return eachRecordIn(r, prefix, after(prefix), fn)
}

// eachRecordIn is eachRecord for the keys in [start, end).
func eachRecordIn[T any](r meta.Reader, start, end []byte, fn func(key []byte, rec *T) bool) error {
	return r.Ascend(start, end, func(k, b []byte) (bool, error) {
		rec := new(T)
		if err := codec.dec.Unmarshal(b, rec); err != nil {
			return false, errUnreadable(k, err)
		}
		return fn(k, rec), nil
	})
}

// wrapUnreadable is errUnreadable for an error that may be nil.
func wrapUnreadable(key []byte, err error) error {
	if err != nil {
		return errUnreadable(key, err)
	}
	return nil
}
