package namespace

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ErrDatabaseInUse is the outcome of a request that a database lock excludes.
var ErrDatabaseInUse = object.Errorf(object.KindNoLocks, "another mount is using this database, and its programs share memory through a mapped "+
	"file, which does not work between mounts: close the database there first, or choose a journal mode other than WAL")

// Excludes reports whether a held lock keeps l from being granted by the rules of object.LockDatabase. Unlike a
// conflict, that is not mutual: a shared database lock is granted beside other sessions' POSIX locks.
func Excludes(held, l *object.Lock) bool {
	switch {
	case held.Session == l.Session:
		return false
	case held.Class == object.LockDatabase:
		return l.Class == object.LockDatabase || l.Class == object.LockPOSIX
	}
	return held.Class == object.LockPOSIX && l.Class == object.LockDatabase && l.Exclusive
}

// Excluder returns a lock in list that excludes l, or nil.
func Excluder(list []object.Lock, l *object.Lock) *object.Lock {
	if i := slices.IndexFunc(list, func(held object.Lock) bool { return Excludes(&held, l) }); i >= 0 {
		return &list[i]
	}
	return nil
}
