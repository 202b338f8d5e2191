package types

import (
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// IsIndeterminate errors leave open whether the entry was, or will be, applied.
func IsIndeterminate(err error) bool {
	switch object.KindOf(err) {
	case object.KindTimeout, object.KindInternal:
		return true
	}
	return false
}

func ErrNoObject() error { return object.Errorf(object.KindNotFound, "no such object") }

// IsTransient reports whether an error of a start is one that patience mends.
func IsTransient(err error) bool {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindOverload, object.KindTimeout:
		return true
	}
	return false
}

// IgnoreStale is err, or nil where it says that an inode is gone.
func IgnoreStale(err error) error {
	if object.IsKind(err, object.KindStale) {
		return nil
	}
	return err
}

func IgnoreNotFound(err error) error {
	if object.IsKind(err, object.KindNotFound) {
		return nil
	}
	return err
}

func ErrNoVersion() error {
	return object.Errorf(object.KindNotFound, "the object has no such version")
}
