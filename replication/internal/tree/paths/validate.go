package paths

import (
	"context"
	"strings"
	"unicode/utf8"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CheckPath rejects a key that no file can have. It is laxer than CheckKey, because a mount can
// create longer and non-UTF-8 paths.
func CheckPath(key string) error {
	switch {
	case key == "":
		return object.Errorf(object.KindInvalid, "the key is empty: name an object")
	case len(key) > object.MaxPath:
		return keyTooLong(key)
	case strings.ContainsRune(key, 0):
		return object.Errorf(object.KindInvalid, "the key contains a NUL byte")
	}
	return nil
}

// CheckKey rejects a key that a new object cannot have. With raw, the key need not be UTF-8.
func CheckKey(key string, raw bool) error {
	switch {
	case len(key) > object.MaxKey:
		return keyTooLong(key)
	case !raw && !utf8.ValidString(key):
		return object.Errorf(object.KindInvalid, "the key is not valid UTF-8")
	}
	return CheckPath(key)
}

func keyTooLong(key string) error {
	return object.Errorf(object.KindNameTooLong, "the key has %d bytes: the limit is %d", len(key), object.MaxKey)
}

// CheckTarget is CheckKey, except that an existing object can be replaced whatever its key.
func (res *Resolver) CheckTarget(ctx context.Context, bucket, key string, raw bool) error {
	refused := CheckKey(key, raw)
	if refused == nil {
		return nil
	}
	_, err := res.Find(ctx, bucket, key, WantName)
	if object.IsKind(err, object.KindNotFound) {
		return refused
	}
	return err
}

// CheckDestination is CheckTarget for a copy, link or rename. A source that only a mount could have
// created may go to another such key.
func (res *Resolver) CheckDestination(ctx context.Context, source, bucket, key string, raw bool) error {
	if CheckKey(source, false) != nil {
		return CheckPath(key)
	}
	return res.CheckTarget(ctx, bucket, key, raw)
}

// CheckName rejects an invalid file name.
func CheckName(name string) error {
	switch {
	case name == "" || name == "." || name == "..":
		return object.Errorf(object.KindInvalid, "%q is not a valid file name", name)
	case len(name) > object.MaxName:
		return object.Errorf(object.KindNameTooLong, "the name has %d bytes: the limit is %d", len(name), object.MaxName)
	case strings.ContainsAny(name, "/\x00"):
		return object.Errorf(object.KindInvalid, "a name cannot contain \"/\" or NUL")
	}
	return nil
}
