package chunk

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// notes lists the chunks whose records may have been erased since the last checkpoint. A file of
// notes is a sequence of binary chunk IDs, each followed by its CRC32C. A note only tells recovery
// which marker to look at.
type notes struct {
	disk *disk

	mu       wait.Mutex // guards what follows, and the manifest's name
	name     string
	file     vfs.File // nil until the first note
	identity vfs.Identity
	// incomplete means that a note could not be written, and that the manifest was removed instead.
	incomplete bool
}

const (
	notesPrefix = "deleted-"
	noteSize    = object.ChunkIDSize + 4
)

func isNotes(name string) bool { return strings.HasPrefix(name, notesPrefix) }

// rotate starts a new file.
func (n *notes) rotate() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.incomplete = false
	n.reset()
}

func (n *notes) reset() {
	if n.file != nil {
		_ = n.file.Close() // it was synced, or is not relied on
	}
	n.name, n.file = fmt.Sprintf("%s%016x", notesPrefix, rand.Uint64()), nil
}

// add makes sure that recovery will look at these records. It works on a full disk.
func (n *notes) add(list []entry) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.incomplete {
		return nil
	}
	cause := n.write(list)
	if cause == nil {
		return nil
	}
	n.reset()
	d := n.disk
	if err := d.fs.Remove(OpIndexRemove, d.indexFile(manifestName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(cause, err)
	}
	if err := d.sync(context.Background(), d.indexDir()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	n.incomplete = true
	d.log.Warn("cannot record deletions; a crash before the next checkpoint will rebuild the index", "dir", d.dir, "err", cause)
	return nil
}

func (n *notes) write(list []entry) error {
	d := n.disk
	if n.file == nil {
		f, err := d.fs.OpenFile(OpNote, d.indexFile(n.name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err != nil {
			return err
		}
		n.file = f
		if n.identity, err = vfs.Identify(d.fs, f); err != nil {
			return err
		}
		if err := d.sync(context.Background(), d.indexDir()); err != nil {
			return err
		}
	}
	var b []byte
	for _, e := range list {
		b = e.id.AppendBinary(b)
		b = binary.BigEndian.AppendUint32(b, castagnoli(b[len(b)-object.ChunkIDSize:]))
	}
	if _, err := n.file.Write(b); err != nil {
		return err
	}
	if err := n.file.Sync(OpNoteSync); err != nil {
		return err
	}
	return n.identity.Check(OpNoteCheck)
}

// ifComplete replaces the manifest, unless a deletion since rotate has no note.
func (n *notes) ifComplete(replace func() error) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.incomplete {
		return errors.New("a concurrent deletion could not be recorded")
	}
	return replace()
}

// inUse reports whether notes are being added to a file.
func (n *notes) inUse(name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return name == n.name
}

// readNotes returns the IDs in all files of notes.
func (d *disk) readNotes() (ids []object.ChunkID, err error) {
	files, err := d.fs.ReadDir(OpIndexRead, d.indexDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, f := range files {
		if !isNotes(f.Name()) {
			continue
		}
		b, err := d.readIndexFile(f.Name())
		if err != nil {
			return nil, err
		}
		for ; len(b) >= noteSize; b = b[noteSize:] { // an incomplete one was never synced
			if binary.BigEndian.Uint32(b[object.ChunkIDSize:]) != castagnoli(b[:object.ChunkIDSize]) {
				return nil, fmt.Errorf("%w: %s", errIndexDamaged, f.Name())
			}
			id, _ := object.ChunkIDFromBinary(b[:object.ChunkIDSize]) // the length is right
			ids = append(ids, id)
		}
	}
	return sortedIDs(ids), nil
}
