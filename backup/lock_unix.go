//go:build unix

package backup

import (
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (d *Dir) lockForWriting() error {
	if err := unix.Flock(int(d.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return object.Errorf(object.KindBusy, "another backup is writing to %s: wait for it to finish (%w)", d.path, err)
	}
	return nil
}

// unlock precedes the close, because a child process shares the lock between its fork and its exec.
func (d *Dir) unlock() { _ = unix.Flock(int(d.lock.Fd()), unix.LOCK_UN) }
