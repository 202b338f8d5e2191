//go:build unix

package backup

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// lockRetry is how often a reader tries for its lock. A blocking flock could not be canceled.
const lockRetry = 100 * time.Millisecond

// lockForReading waits while Forget deletes, and then excludes it until unlock is called. Where the
// filesystem has no locks it takes none: a restore must work there, and Forget does not.
func (d *Dir) lockForReading(ctx context.Context) (unlock func(), err error) {
	f, err := os.Open(d.listsDir())
	if err != nil {
		return nil, err
	}
	for {
		if err := unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB); err != unix.EWOULDBLOCK && err != unix.EINTR {
			return func() {
				_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // a forked child may share the descriptor
				f.Close()
			}, nil
		}
		select {
		case <-ctx.Done():
			f.Close()
			return nil, ctx.Err()
		case <-time.After(lockRetry):
		}
	}
}
