package meta

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// FormatVersion is the version of the layout that this code reads and writes.
const FormatVersion = 1

// The labels of this package's file operations.
const (
	OpMkdir      vfs.Op = "meta.mkdir"
	OpLock       vfs.Op = "meta.lock"
	OpFormat     vfs.Op = "meta.format"
	OpCleanSet   vfs.Op = "meta.clean.set"
	OpCleanUnset vfs.Op = "meta.clean.unset"
	OpDropLogs   vfs.Op = "meta.memlogs.drop"
	OpDamage     vfs.Op = "meta.damage"
)

const (
	LockName    = "LOCK"
	FormatName  = "FORMAT"
	cleanName   = "CLEAN"
	damageName  = "DAMAGED"
	suspectName = "SUSPECT"
	misreadName = "MISREAD" // only 0.5.0 writes it
	roomName    = "ROOM"
	dataName    = "badger"
	memSuffix   = ".mem"
)

const opRoom vfs.Op = "meta.room"

// roomToOpen is small, because a node on a full disk still serves reads and deletes.
const roomToOpen = 64 << 10

// directory has LOCK, FORMAT and CLEAN, and a subdirectory for each database. A value stands for one
// of those.
type directory struct {
	fs     vfs.FS
	path   string
	number int // of the database; 0 for the first
	lock   io.Closer
	clean  bool // the marker was there when it was opened
}

// numbered returns the directory of one database, without the lock.
func (d *directory) numbered(number int) *directory {
	return &directory{fs: d.fs, path: d.path, number: number, clean: d.clean}
}

func (d *directory) dataName() string {
	if d.number == 0 {
		return dataName
	}
	return fmt.Sprintf("%s.%d", dataName, d.number)
}

func (d *directory) data() string              { return d.name(d.dataName()) }
func (d *directory) inData(file string) string { return filepath.Join(d.data(), file) }
func (d *directory) name(file string) string   { return filepath.Join(d.path, file) }

// openDirectory locks the directory and checks its format. If tolerant, it repairs a damaged FORMAT.
func openDirectory(fsys vfs.FS, path string, tolerant bool) (*directory, error) {
	d := &directory{fs: fsys, path: path}
	if err := fsys.MkdirAll(OpMkdir, d.data(), 0o700); err != nil {
		return nil, fmt.Errorf("creating the metadata directory: %w", err)
	}
	lock, err := fsys.Lock(OpLock, d.name(LockName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, object.Errorf(object.KindBusy,
			"another bucketdb process uses this directory (%s): stop it, or give this one its own directory", path)
	}
	if err != nil {
		return nil, fmt.Errorf("locking the metadata directory: %w", err)
	}
	d.lock = lock
	if err := d.checkFormat(tolerant); err != nil {
		return nil, errors.Join(err, d.unlock())
	}
	_, err = fsys.Stat(opReplace, d.name(cleanName))
	d.clean = err == nil
	return d, nil
}

// prepare readies a database for Badger. From here on a stop is unclean, until Stores.Close.
func (d *directory) prepare(room int64, log *slog.Logger) error {
	dropped, err := d.dropMemLogs()
	if err != nil {
		return fmt.Errorf("removing memtable logs: %w", err)
	}
	if err := d.checkRoom(room); err != nil {
		return err
	}
	if err := d.removeFile(OpCleanUnset, cleanName); err != nil {
		return fmt.Errorf("removing the clean marker: %w", err)
	}
	if !d.clean && dropped > 0 {
		log.Info("unclean stop: memtable logs dropped, the write-ahead log will be replayed", "files", dropped)
	}
	return d.dropUnused()
}

// checkRoom refuses a disk that lacks room bytes, since Badger would end the process with SIGBUS.
// Only a write can tell, because root may use blocks that do not count as free. Like Badger's, it
// bypasses d.fs.
func (d *directory) checkRoom(room int64) error {
	if err := checkInodes(d.path); err != nil {
		return err
	}
	if u, err := d.fs.Usage(opRoom, d.path); err != nil || u.FreeBytes >= uint64(room) {
		return nil
	}
	trial := filepath.Join(d.data(), roomName)
	defer os.Remove(trial)
	if err := os.WriteFile(trial, make([]byte, room), 0o600); object.IsKind(err, object.KindNoSpace) {
		return object.Errorf(object.KindNoSpace, "the disk of %s is full: free at least %d MiB there, and try again", d.path, (room-1)>>20+1)
	}
	return nil
}

// checkFormat reads the FORMAT file, or writes it for a new database.
func (d *directory) checkFormat(repair bool) error {
	data, err := d.readFile(OpFormat, FormatName)
	version, malformed := parseFormat(data)
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && malformed != nil && repair:
		return d.writeFile(OpFormat, FormatName, fmt.Sprintf("%d\n", FormatVersion))
	case err != nil:
		return fmt.Errorf("reading the format of the metadata directory: %w", err)
	case malformed != nil:
		return object.Errorf(object.KindCorrupt, "%s: %w", d.name(FormatName), malformed)
	}
	if version > FormatVersion {
		return object.Errorf(object.KindVersion,
			"%s was written by a newer BucketDB (format %d, this one reads up to %d): upgrade", d.path, version, FormatVersion)
	}
	return nil
}

// parseFormat reads the text of a FORMAT file: a decimal number and a line feed.
func parseFormat(data []byte) (int, error) {
	text, ok := strings.CutSuffix(string(data), "\n")
	version, err := strconv.ParseUint(text, 10, 31)
	if !ok || err != nil || version == 0 {
		return 0, fmt.Errorf("%q is not a format version", data)
	}
	return int(version), nil
}

// removeFile durably removes a file, if it exists.
func (d *directory) removeFile(op vfs.Op, name string) error {
	err := d.fs.Remove(op, d.name(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return d.fs.SyncDir(op, filepath.Dir(d.name(name)))
}

// dropMemLogs removes Badger's memtable logs. A clean close leaves none; after
// an unclean stop one in the middle may be missing, and what the later ones add
// would not be a prefix.
func (d *directory) dropMemLogs() (int, error) {
	entries, err := d.fs.ReadDir(OpDropLogs, d.data())
	if err != nil {
		return 0, err
	}
	dropped := 0
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), memSuffix) {
			continue
		}
		if err := d.fs.Remove(OpDropLogs, filepath.Join(d.data(), e.Name())); err != nil {
			return dropped, err
		}
		dropped++
	}
	if dropped == 0 {
		return 0, nil
	}
	return dropped, d.fs.SyncDir(OpDropLogs, d.data())
}

// standIn prepares Badger's Close, which retries its last flush for ever if the directory's path is gone.
// held is the directory as it was opened. If that was deleted, an empty one stands in until undo. If it
// was only moved, Badger must stay open: it would list a table there that it has written elsewhere.
func (d *directory) standIn(held *os.File) (undo func(), _ error) {
	var topmost string
	for path := d.data(); path != filepath.Dir(path); path = filepath.Dir(path) {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		topmost = path
	}
	if topmost == "" {
		return func() {}, nil
	}
	if names, _ := held.Readdirnames(1); len(names) > 0 {
		return nil, fmt.Errorf("%s was moved or unmounted, and stays as after a crash: %w", d.data(), vfs.ErrRemoved)
	}
	if err := os.MkdirAll(d.data(), 0o700); err != nil {
		return nil, err
	}
	made, err := os.Stat(d.data())
	return func() {
		if now, err := os.Stat(d.data()); err == nil && os.SameFile(made, now) {
			_ = os.RemoveAll(d.data()) // what stays counts as damaged
			for path := d.data(); path != topmost; path = filepath.Dir(path) {
				_ = os.Remove(filepath.Dir(path)) // unless something else has come into it
			}
		}
	}, err
}

// unlock lets the directory go without a marker. Nil is a no-op.
func (d *directory) unlock() error {
	if d == nil || d.lock == nil {
		return nil
	}
	lock := d.lock
	d.lock = nil
	return lock.Close()
}

func (d *directory) readFile(op vfs.Op, name string) ([]byte, error) {
	f, err := d.fs.OpenFile(op, d.name(name), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(f, 4<<10))
	return data, errors.Join(err, f.Close())
}

// writeFile durably replaces a small file.
func (d *directory) writeFile(op vfs.Op, name, text string) error {
	return vfs.WriteBytes(d.fs, op, d.name(name), 0o600, []byte(text))
}
