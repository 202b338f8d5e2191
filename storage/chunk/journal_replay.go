package chunk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// replay restores the chunk files of all live records durably, and removes the segments. The caller
// must sync the disk's directory before it changes any chunk.
func (j *journal) replay() error {
	for i := range j.segments {
		path := j.segments[i].path
		if _, err := j.disk.fs.Stat(OpReplay, path); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := j.disk.replaySegment(path); err != nil {
			return fmt.Errorf("replaying %s: %w", path, err)
		}
	}
	return nil
}

func (d *disk) replaySegment(path string) error {
	records, err := d.readSegment(path)
	if err != nil {
		return err
	}
	var files []vfs.File
	var ids []object.ChunkID
	for _, r := range records {
		var f vfs.File
		if f, err = d.restore(r); err != nil {
			break
		}
		files, ids = append(files, f), append(ids, r.id)
	}
	if err := errors.Join(err, d.syncChunks(files, ids)); err != nil {
		return err
	}
	return d.fs.Remove(OpJournalRemove, path)
}

// readSegment returns a segment's live records. It syncs them first, because a killed process may
// have left them in the page cache only.
func (d *disk) readSegment(path string) (_ []journaled, err error) {
	f, err := d.fs.OpenFile(OpReplay, path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer closeWith(f, &err)
	if err := f.Sync(OpJournalSync); err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, segmentSize))
	if err != nil {
		return nil, err
	}
	return parseSegment(b)
}

// restore writes a chunk's file and returns it unsynced. It overwrites in place, which needs no
// free space. It does so even if the file looks right: after a failed sync, the page cache can show
// bytes that the disk lacks.
func (d *disk) restore(r journaled) (vfs.File, error) {
	if err := d.makeLeaf(r.id); err != nil {
		return nil, err
	}
	f, err := d.fs.OpenFile(OpReplay, d.path(r.id), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if _, err = f.WriteAt(r.image, 0); err == nil {
		err = f.Truncate(OpReplay, int64(len(r.image)))
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
