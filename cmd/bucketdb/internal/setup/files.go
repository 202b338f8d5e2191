package setup

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const opCreate = vfs.Op("setup.create")

// account is the system user that runs the nodes.
type account struct{ uid, gid int }

// exists reports whether a name is taken, also by a dangling link.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// createFile gives a new name to a whole, durable file, so that an interruption leaves all of it or
// nothing. A file that already has this content is left alone, and one with another is an error. The
// file gets the group of readers, unless that is nil.
func createFile(path string, content []byte, mode fs.FileMode, readers *account) error {
	if exists(path) {
		present, err := os.ReadFile(path)
		if err == nil && !bytes.Equal(present, content) {
			err = fmt.Errorf("%s exists with other content, and is not overwritten", path)
		}
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(content)
	if readers != nil {
		err = errors.Join(err, f.Chown(-1, readers.gid))
	}
	if err := errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), path); errors.Is(err, fs.ErrExist) {
		return err
	} else if err != nil { // some filesystems have no links
		if err := os.Rename(f.Name(), path); err != nil {
			return err
		}
	}
	return vfs.OS().SyncDir(opCreate, filepath.Dir(path))
}

// createConfigFile creates a file that the nodes can read but not change, and that other users cannot read.
func (m *machine) createConfigFile(path, content string) error {
	mode := fs.FileMode(0o600)
	if m.owner != nil {
		mode = 0o640
	}
	return createFile(path, []byte(content), mode, m.owner)
}

// ensureConfigFile is createConfigFile, unless an interrupted run has created the file.
func (m *machine) ensureConfigFile(path, content string) error {
	if exists(path) {
		return nil
	}
	return m.createConfigFile(path, content)
}

// makeConfigDir makes a directory that the nodes can enter. Its files protect themselves.
func (m *machine) makeConfigDir(dir string) error {
	if err := makeDirs(dir); err != nil || m.owner == nil {
		return err
	}
	info, err := os.Stat(dir)
	if err != nil || info.Mode()&0o001 != 0 {
		return err
	}
	return errors.Join(os.Chown(dir, -1, m.owner.gid), os.Chmod(dir, info.Mode()|0o050))
}

// makeDirs creates a directory and its parents durably, and open to all whatever the umask.
func makeDirs(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDirs(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return errors.Join(os.Chmod(dir, 0o755), vfs.OS().SyncDir(opCreate, filepath.Dir(dir)))
}

// makeNodeDirs creates a node's directories for its owner alone, also the one that holds them on a disk.
func (m *machine) makeNodeDirs(n node) error {
	for _, dir := range n.dirs() {
		own := []string{dir}
		if parent := filepath.Dir(dir); dir != m.Metadata {
			own = append(own, parent)
		}
		if err := makeDirs(dir); err != nil {
			return err
		}
		for _, dir := range own {
			if m.owner != nil {
				if err := os.Chown(dir, m.owner.uid, m.owner.gid); err != nil {
					return err
				}
			}
			if err := os.Chmod(dir, 0o700); err != nil {
				return err
			}
		}
	}
	return nil
}

// linkUserConfig makes this cluster the default of the caller's command line, unless that has another. It
// reports whether it is the default.
func (m *machine) linkUserConfig() bool {
	if m.UserDir == "" || m.Root != "" {
		return false
	}
	link := filepath.Join(m.UserDir, ConfigName)
	if exists(link) {
		target, _ := os.Readlink(link) // a file has no target
		return target == m.clientFile()
	}
	err := errors.Join(os.MkdirAll(m.UserDir, 0o700), os.Symlink(m.clientFile(), link))
	if err != nil {
		m.warnf("cannot make this cluster the default of the command line: %v", err)
	}
	return err == nil
}
