package fs

import (
	"fmt"
	"hash/fnv"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
)

// A worker hands unsent changes over only to a candidate that offers to adopt them. The offer is a lock on the
// journal's file, so it passes through any keeper, and ends with the candidate.

// offerOf returns the lock of a worker that sends changes in a format, as a user, and in a mode.
func offerOf(o Options, t client.Target) *unix.Flock_t {
	terms := fnv.New64a()
	fmt.Fprintf(terms, "%d %q %q %t %t", journal.Version, t.User.User, t.User.Role, o.Writeback, o.NoDelegations)
	return &unix.Flock_t{Type: unix.F_WRLCK, Start: int64(terms.Sum64() >> 2), Len: 1}
}

// offerToAdopt makes a candidate's offer, until withdraw is called.
func offerToAdopt(fd int, o Options, t client.Target) (withdraw func()) {
	offer := offerOf(o, t)
	_ = unix.FcntlFlock(uintptr(fd), unix.F_SETLK, offer) // otherwise the worker flushes
	return func() {
		offer.Type = unix.F_UNLCK
		_ = unix.FcntlFlock(uintptr(fd), unix.F_SETLK, offer) // it has the same range
	}
}

// unsentAtUpgrade returns what the candidate, if there is one, needs done with the unsent changes.
func (f *filesystem) unsentAtUpgrade() client.Unsent {
	offer := offerOf(f.opts, f.client.Target)
	if unix.FcntlFlock(uintptr(f.journalFile), unix.F_GETLK, offer) == nil && offer.Type != unix.F_UNLCK {
		return client.HandOver
	}
	return client.FlushFirst
}
