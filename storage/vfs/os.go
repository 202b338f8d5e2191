package vfs

import (
	"errors"
	"io/fs"
	"os"

	"github.com/skshohagmiah/bucketdb/internal/filelock"
)

// ErrLocked is Lock's error when somebody else holds the lock.
var ErrLocked = filelock.ErrLocked

// OS is the real filesystem of this machine.
func OS() FS { return osFS{} }

type osFS struct{}

func (osFS) OpenFile(_ Op, name string, flag int, perm fs.FileMode) (File, error) {
	f, err := os.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) Rename(_ Op, oldName, newName string) error { return os.Rename(oldName, newName) }

func (osFS) Remove(_ Op, name string) error { return os.Remove(name) }

func (osFS) MkdirAll(_ Op, name string, perm fs.FileMode) error { return os.MkdirAll(name, perm) }

// SyncDir uses fsync: fdatasync of a directory is not promised to do anything.
func (osFS) SyncDir(_ Op, name string) error {
	d, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

func (osFS) ReadDir(_ Op, name string) ([]fs.DirEntry, error) { return os.ReadDir(name) }

func (osFS) Stat(_ Op, name string) (fs.FileInfo, error) { return os.Stat(name) }

// osFile is an *os.File whose Sync makes bytes and size durable.
type osFile struct{ *os.File }

func (f osFile) Truncate(_ Op, size int64) error { return f.File.Truncate(size) }
