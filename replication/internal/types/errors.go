package types

import (
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// IsIndeterminate reports whether err leaves open whether the log entry was or will be applied.
func IsIndeterminate(err error) bool {
	switch object.KindOf(err) {
	case object.KindTimeout, object.KindInternal:
		return true
	}
	return false
}

// ErrNoObject returns the KindNotFound error for a missing key.
func ErrNoObject() error { return object.Errorf(object.KindNotFound, "no such object") }

// IsTransient reports whether an error during startup may clear on retry.
func IsTransient(err error) bool {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindOverload, object.KindTimeout:
		return true
	}
	return false
}

// IgnoreStale returns err, or nil if it is KindStale.
func IgnoreStale(err error) error {
	if object.IsKind(err, object.KindStale) {
		return nil
	}
	return err
}

// IgnoreNotFound returns err, or nil if it is KindNotFound.
func IgnoreNotFound(err error) error {
	if object.IsKind(err, object.KindNotFound) {
		return nil
	}
	return err
}

// ErrNoVersion returns the KindNotFound error for a missing version.
func ErrNoVersion() error {
	return object.Errorf(object.KindNotFound, "the object has no such version")
}
