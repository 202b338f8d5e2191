package backup

import (
	"bytes"
	_ "embed" // extract.py
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"

	"github.com/skshohagmiah/bucketdb/internal/filelock"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Names in a backup's directory.
const (
	dataDir      = "data"       // pieces, each named by its SHA-256, in a directory of its first two digits
	snapshotsDir = "snapshots"  // a directory for each bucket, in it a file for each snapshot
	encryptedDir = "encrypted-" // and the key's ID: it takes the place of snapshotsDir
	bucketFile   = "bucket"     // in an encrypted bucket's directory: its name
	formatFile   = "FORMAT"     // of new snapshots; a directory without it has flatFormat
	extractor    = "extract.py"
	ending       = ".jsonl"
	unfinished   = ".partial"
	newPiece     = ".new-"

	configurationsDir = "configurations"
	sealedEnding      = ".age"

	nameFormat = "20060102T150405.000Z" // of a snapshot, by the time of its start
)

//go:embed extract.py
var extractPy []byte

// Dir is a directory with backups. It is safe for concurrent use.
type Dir struct {
	path   string
	key    *Key       // nil if it is not encrypted
	root   *os.File   // the directory itself
	closer io.Closer  // closes root, and unlocks it if this is the writer
	saving sync.Mutex // gives each configuration its own name, and guards isFlat
	isFlat bool       // the writer has yet to raise its format
}

// DirOptions are the options of OpenWith and CreateWith.
type DirOptions struct {
	// Key encrypts a new directory, and is needed for every use of it from then on.
	Key *Key
	// Format is that of new snapshots: 2, or 0 for the newest. Format 1 is read and continued in format
	// 2, but not written. Earlier snapshots stay as they are.
	Format int
}

// Open opens a backup directory for reading.
func Open(path string) (*Dir, error) { return OpenWith(path, DirOptions{}) }

// OpenWith is Open with options. It fails with KindInvalid if the key is not the directory's.
func OpenWith(path string, o DirOptions) (*Dir, error) {
	d := &Dir{path: path, key: o.Key}
	if _, err := d.identify(); err != nil {
		return nil, err
	}
	if _, err := os.Stat(d.listsDir()); err != nil {
		return nil, fmt.Errorf("%s has no backup: 'bucketdb backup create %s' creates one (%w)", path, path, err)
	}
	f, err := os.Open(path)
	d.root, d.closer = f, f
	return d, err
}

// Create opens a backup directory for writing, and creates it if necessary. It fails with KindBusy
// if another writer has it open, and with KindInvalid if it contains other files.
func Create(path string) (*Dir, error) { return CreateWith(path, DirOptions{}) }

// CreateWith is Create with options. It fails with KindInvalid if they contradict the directory.
func CreateWith(path string, o DirOptions) (*Dir, error) {
	switch {
	case o.Format == flatFormat:
		return nil, object.Errorf(object.KindInvalid, "backup format %d can be read, but not written: omit the format, and a directory of format %[1]d continues in format %d", flatFormat, format)
	case o.Format != 0 && o.Format != format:
		return nil, object.Errorf(object.KindInvalid, "there is no backup format %d: give %d, or omit it", o.Format, format)
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	lock, err := lockForWriting(path)
	if err != nil {
		return nil, err
	}
	d := &Dir{path: path, key: o.Key, root: lock.File, closer: lock}
	if err := d.create(); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

func (d *Dir) create() error {
	found, err := d.identify()
	if err != nil {
		return err
	}
	names, err := os.ReadDir(d.path)
	if err != nil {
		return err
	}
	if _, err := os.Lstat(d.listsDir()); err != nil && len(names) > 0 {
		return object.Errorf(object.KindInvalid, "%s contains other files: give a directory that is new, empty, or contains backups", d.path)
	}
	if err := d.prepare(); err != nil || found == format {
		return err
	}
	d.isFlat = true
	if len(names) > 0 { // earlier releases can continue it until a backup begins
		return nil
	}
	return d.raiseFormat()
}

// raiseFormat makes releases without the newest format refuse the directory.
func (d *Dir) raiseFormat() error {
	d.saving.Lock()
	defer d.saving.Unlock()
	if !d.isFlat {
		return nil
	}
	err := replaceFile(filepath.Join(d.path, formatFile), nil, fmt.Appendln(nil, format))
	d.isFlat = err != nil
	return err
}

// identify checks that the key is the directory's, and returns its format.
func (d *Dir) identify() (int, error) {
	entries, _ := os.ReadDir(d.path) // the caller reports one that cannot be read
	for _, e := range entries {
		encrypted := strings.HasPrefix(e.Name(), encryptedDir) && len(e.Name()) == len(encryptedDir)+16
		switch {
		case e.Name() == d.key.listsDir():
		case encrypted && d.key == nil:
			return 0, object.Errorf(object.KindInvalid, "%s is encrypted: name its key with --backup-key", d.path)
		case encrypted:
			return 0, object.Errorf(object.KindInvalid, "%s is encrypted with another key", d.path)
		case e.Name() == snapshotsDir:
			return 0, object.Errorf(object.KindInvalid, "%s is not encrypted: omit the key, or start an encrypted backup in a new directory", d.path)
		}
	}
	path := filepath.Join(d.path, formatFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return flatFormat, nil
	} else if err != nil {
		return 0, err
	}
	found, err := strconv.Atoi(string(bytes.TrimSpace(text)))
	if err != nil || found < flatFormat {
		return 0, object.Errorf(object.KindInvalid, "%s does not have the number of a backup format, such as %d", path, format)
	}
	return found, checkFormat(d.path, found)
}

func lockForWriting(path string) (*filelock.File, error) {
	lock, err := filelock.Take(path, os.O_RDONLY)
	switch {
	case errors.Is(err, filelock.ErrLocked):
		return nil, object.Errorf(object.KindBusy, "another backup is writing to %s, or expiring its snapshots: wait for it to finish", path)
	case runtime.GOOS == "windows": // it can neither lock nor sync a directory
		return nil, errors.New("a backup cannot be written on Windows: use Linux or macOS")
	}
	return lock, err
}

func (d *Dir) prepare() error {
	for _, sub := range []string{d.listsDir(), filepath.Join(d.path, dataDir)} {
		if err := os.MkdirAll(sub, 0o700); err != nil {
			return err
		}
	}
	entries, err := os.ReadDir(filepath.Join(d.path, dataDir))
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), newPiece) { // left by a run that was killed
			err = errors.Join(err, os.Remove(filepath.Join(d.path, dataDir, e.Name())))
		}
	}
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(d.path, extractor), extractPy, 0o700)
}

// Close closes the directory, and releases the lock of Create.
func (d *Dir) Close() error { return d.closer.Close() }

func (d *Dir) listsDir() string { return filepath.Join(d.path, d.key.listsDir()) }

// replaceFile gives a file a new content atomically, and encrypts it if there is a key. Its directory
// has one writer, and needs a sync for the change to be durable.
func replaceFile(path string, key *Key, content []byte) error {
	f, err := os.OpenFile(filepath.Join(filepath.Dir(path), newPiece+"file"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err = errors.Join(key.copy(f, bytes.NewReader(content)), f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

func syncEach(paths ...string) error {
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}
