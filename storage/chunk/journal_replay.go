package chunk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func (d *disk) segmentPath(i int) string { return filepath.Join(d.dir, fmt.Sprint("journal.", i)) }

// replayJournal restores the chunk files of all live records durably, and removes the segments. The
// caller must sync the disk's directory before it changes any chunk.
func (d *disk) replayJournal() error {
	for i := range journalSegments {
		path := d.segmentPath(i)
		if _, err := d.fs.Stat(OpReplay, path); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := d.replaySegment(path); err != nil {
			return fmt.Errorf("replaying %s, which may have the only copy of recent chunks and must not be deleted: %w", path, err)
		}
	}
	return nil
}

func (d *disk) replaySegment(path string) error {
	segment, err := d.readSegment(path)
	if err != nil {
		return err
	}
	records, bad, err := parseSegment(segment)
	if object.IsKind(err, object.KindCorrupt) {
		return d.quarantineFile(path, err)
	}
	if err != nil {
		return err
	}
	if bad > 0 {
		d.log.Warn("skipped journal records that are damaged, or torn and never acknowledged", "file", path, "records", bad)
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

// syncChunks makes the content of files and the names of ids durable. It closes the files.
func (d *disk) syncChunks(files []vfs.File, ids []object.ChunkID) (err error) {
	for _, f := range files {
		if err == nil {
			err = f.Sync(OpCheckpoint)
		}
		closeWith(f, &err)
	}
	synced := map[string]bool{}
	for _, id := range ids {
		if leaf := d.leaf(id); err == nil && !synced[leaf] {
			synced[leaf] = true
			err = d.settleChunk(context.Background(), id)
		}
	}
	return err
}

// readSegment returns a segment's bytes. It syncs them first, because a killed process may have
// left them in the page cache only.
func (d *disk) readSegment(path string) (_ []byte, err error) {
	f, err := d.fs.OpenFile(OpReplay, path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer closeWith(f, &err)
	if err := f.Sync(OpJournalSync); err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(f, segmentSize))
}

// peekSegment returns a segment's live records, and writes nothing to the disk.
func (d *disk) peekSegment(path string) ([]journaled, error) {
	f, err := d.fs.OpenFile(OpReplay, path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	segment, err := io.ReadAll(io.LimitReader(f, segmentSize))
	if err != nil {
		return nil, err
	}
	records, _, err := parseSegment(segment)
	return records, err
}

// open returns the record as a chunk.
func (r journaled) open() (f *chunkFile, err error) {
	f = &chunkFile{imageReader: memoryImage{bytes.NewReader(r.image)}}
	if f.header, err = parseHeader(r.image); err == nil {
		f.checksums, err = parseTable(f.header, r.image[headerSize:f.dataOffset()])
	}
	return f, err
}

type memoryImage struct{ *bytes.Reader }

func (memoryImage) Close() error { return nil }

// restore writes a chunk's file and returns it unsynced. It overwrites in place, to need as
// little space as possible. It does so even if the file looks right: after a failed sync, the page
// cache can show bytes that the disk lacks.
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
