package backup

import (
	"bytes"
	"crypto/sha256"
	_ "embed" // extract.py
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/skshohagmiah/bucketdb/internal/filelock"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Names in a backup's directory.
const (
	dataDir      = "data"      // pieces, each named by its SHA-256, in a directory of its first two digits
	snapshotsDir = "snapshots" // a directory for each bucket, in it a file for each snapshot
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
	root   *os.File   // the directory itself
	closer io.Closer  // closes root, and unlocks it if this is the writer
	saving sync.Mutex // gives each configuration its own name
}

// Open opens a backup directory for reading.
func Open(path string) (*Dir, error) {
	if _, err := os.Stat(filepath.Join(path, snapshotsDir)); err != nil {
		return nil, fmt.Errorf("%s has no backup: 'bucketdb backup create %s' creates one (%w)", path, path, err)
	}
	f, err := os.Open(path)
	return &Dir{path: path, root: f, closer: f}, err
}

// Create opens a backup directory for writing, and creates it if necessary. It fails with KindBusy
// if another writer has it open, and with KindInvalid if it contains other files.
func Create(path string) (*Dir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	names, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	if len(names) > 0 && !slices.ContainsFunc(names, func(e fs.DirEntry) bool { return e.Name() == snapshotsDir }) {
		return nil, object.Errorf(object.KindInvalid, "%s contains other files: give a directory that is new, empty, or contains backups", path)
	}
	lock, err := lockForWriting(path)
	if err != nil {
		return nil, err
	}
	d := &Dir{path: path, root: lock.File, closer: lock}
	if err := d.prepare(); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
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
	for _, sub := range []string{snapshotsDir, dataDir} {
		if err := os.MkdirAll(filepath.Join(d.path, sub), 0o700); err != nil {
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

func (d *Dir) piecePath(sum []byte) string {
	name := hex.EncodeToString(sum)
	return filepath.Join(d.path, dataDir, name[:2], name)
}

// isSHA256 reports whether name is a checksum as it is written in the names of files.
func isSHA256(name string) bool {
	return len(name) == 2*sha256.Size && strings.Trim(name, "0123456789abcdef") == ""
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

// has reports whether all pieces are there: one that was damaged may have been moved away.
func (d *Dir) has(list []Piece) bool {
	return !slices.ContainsFunc(list, func(p Piece) bool {
		i, err := os.Stat(d.piecePath(p.SHA256))
		return err != nil || i.Size() != p.Size
	})
}

// keep keeps what r has, of size bytes, as a piece.
func (d *Dir) keep(r io.Reader, size int64) (sum api.Digest, err error) {
	f, err := os.CreateTemp(filepath.Join(d.path, dataDir), newPiece)
	if err != nil {
		return nil, err
	}
	defer func() {
		f.Close()
		if err != nil {
			os.Remove(f.Name())
		}
	}()
	h := sha256.New()
	n, err := io.Copy(io.MultiWriter(f, h), io.LimitReader(r, size))
	if err != nil {
		return nil, err
	}
	if n != size {
		return nil, object.Errorf(object.KindIncomplete, "the content ended after %d bytes of %d", n, size)
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	sum = h.Sum(nil)
	path := d.piecePath(sum)
	if d.check(path, size) == nil {
		return sum, errors.Join(os.Remove(f.Name()), syncPiece(path))
	}
	// There is none, or one that a power cut left in pieces.
	err = os.Rename(f.Name(), path)
	if errors.Is(err, fs.ErrNotExist) {
		if err = os.Mkdir(filepath.Dir(path), 0o700); err == nil || errors.Is(err, fs.ErrExist) {
			err = os.Rename(f.Name(), path)
		}
	}
	if err != nil {
		return nil, err
	}
	return sum, syncPiece(path)
}

// check reads a piece and compares it with its name, and with its size where that is not negative.
func (d *Dir) check(path string, size int64) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	h := sha256.New()
	n, err := io.Copy(h, f)
	if err == nil && (size >= 0 && n != size || hex.EncodeToString(h.Sum(nil)) != filepath.Base(path)) {
		err = damagedPiece(path)
	}
	return err
}

func damagedPiece(path string) error {
	return object.Errorf(object.KindCorrupt, "%s is damaged: its content does not match the SHA-256 in its name; replace it from another copy of the backup, or move it away and back up again", path)
}

// read is the bytes of a small piece, checked.
func (d *Dir) read(p Piece) ([]byte, error) {
	path := d.piecePath(p.SHA256)
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if sum := sha256.Sum256(raw); !bytes.Equal(sum[:], p.SHA256) || int64(len(raw)) != p.Size {
		return nil, damagedPiece(path)
	}
	return raw, nil
}

// Snapshot identifies one backup of a bucket.
type Snapshot struct {
	Bucket string
	Name   string
	path   string
}

// Snapshots lists the backups of a bucket, oldest first. If bucket is "", it lists those of all
// buckets.
func (d *Dir) Snapshots(bucket string) ([]Snapshot, error) { return d.list(bucket, ending) }

// Header returns the first line of a snapshot.
func (d *Dir) Header(s Snapshot) (Header, error) {
	r, err := openSnapshot(s.path)
	if err != nil {
		return Header{}, err
	}
	return r.Header, r.Close()
}

// Unfinished lists the buckets whose backup was started but has no complete snapshot.
func (d *Dir) Unfinished() (buckets []string, err error) {
	started, err := d.list("", ending+unfinished)
	if err != nil {
		return nil, err
	}
	for _, s := range started {
		whole, err := d.Snapshots(s.Bucket)
		if err != nil {
			return nil, err
		}
		if len(whole) == 0 {
			buckets = append(buckets, s.Bucket)
		}
	}
	return slices.Compact(buckets), nil
}

func (d *Dir) list(bucket, ending string) (out []Snapshot, err error) {
	buckets, err := os.ReadDir(filepath.Join(d.path, snapshotsDir))
	if err != nil {
		return nil, err
	}
	for _, b := range buckets {
		if bucket != "" && b.Name() != bucket || b.Type().IsRegular() {
			continue
		}
		dir := filepath.Join(d.path, snapshotsDir, b.Name())
		files, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			if name, ok := strings.CutSuffix(f.Name(), ending); ok {
				out = append(out, Snapshot{Bucket: b.Name(), Name: name, path: filepath.Join(dir, f.Name())})
			}
		}
	}
	return out, nil
}
