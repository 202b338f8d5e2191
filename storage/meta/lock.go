package meta

import (
	"errors"
	"os"

	"github.com/dgraph-io/badger/v4"

	"github.com/skshohagmiah/bucketdb/internal/filelock"
)

// lockedBadger is Badger with the lock on its directory, which Badger would otherwise take itself.
// Badger releases it only by closing the descriptor, so a child process that is between its fork
// and its exec would keep it, and the next Open would fail.
type lockedBadger struct {
	*badger.DB
	lock *filelock.File // nil in memory
}

func openLocked(o badger.Options) (b lockedBadger, err error) {
	if !o.InMemory {
		if b.lock, err = filelock.Take(o.Dir, os.O_RDONLY); err != nil {
			return b, err
		}
	}
	if b.DB, err = badger.Open(o.WithBypassLockGuard(true)); err != nil {
		return lockedBadger{}, errors.Join(err, b.unlock())
	}
	return b, nil
}

// Close keeps the lock for as long as Badger's Close does not return.
func (b lockedBadger) Close() error { return errors.Join(b.DB.Close(), b.unlock()) }

func (b lockedBadger) unlock() error {
	if b.lock == nil {
		return nil
	}
	return b.lock.Close()
}

// Tables replaces Badger's method: see probe.tables.
func (b lockedBadger) Tables() []badger.TableInfo { return badgerProbe.tables(b.DB) }
