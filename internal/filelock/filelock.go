// Package filelock gives one holder at a time the use of a local file or directory.
package filelock

import (
	"errors"
	"os"
)

// ErrLocked means that another process, or another call of Take, holds the lock.
var ErrLocked = errors.New("locked by another process")

// File is an open file or directory that is locked until it is closed.
type File struct{ *os.File }
