package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// ErrRemoved is the error for an open file that was removed, moved or replaced.
var ErrRemoved = errors.New("the file was removed or replaced while it was in use")

// Identity tells whether a name still leads to a file that is kept open. Writes to a removed file and
// their syncs succeed, but are lost when it is closed. So check after the sync, and before the
// acknowledgement.
type Identity struct {
	fs   FS
	name string
	info fs.FileInfo // nil if the filesystem cannot tell files of one name apart
}

// Identify returns the identity of an open file.
func Identify(fsys FS, f File) (Identity, error) {
	info, err := f.Stat()
	if err != nil {
		return Identity{}, err
	}
	if !os.SameFile(info, info) { // it is not the operating system's
		info = nil
	}
	return Identity{fsys, f.Name(), info}, nil
}

// Check fails with ErrRemoved unless the file has the name that it was opened with. It costs one Stat.
func (id Identity) Check(op Op) error {
	now, err := id.fs.Stat(op, id.name)
	if errors.Is(err, fs.ErrNotExist) || err == nil && id.info != nil && !os.SameFile(id.info, now) {
		return fmt.Errorf("%s: %w", id.name, ErrRemoved)
	}
	return err
}
