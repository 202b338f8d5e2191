package chunk

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// The manifest is an index's checkpoint. Integers are big-endian. Every version has the magic, the
// version and the checksum in these places.
//
//	 0  8  magic
//	 8  2  format version of the manifest, the runs and the notes
//	10  8  position: pack (4), offset (4)
//	18  4  number of runs
//	22     each run, newest first: name (8), entries (8)
//	       each pack: number (4), salt (8), size (4), live bytes (4), 1 if it is suspect (1)
//	       CRC32C of all the above (4)
const (
	manifestName  = "MANIFEST"
	manifestMagic = "BktIndex"
	indexVersion  = 1

	manifestHead, manifestRun, manifestPack = 22, 16, 21
)

func (d *disk) indexFile(name string) string { return filepath.Join(d.indexDir(), name) }

func encodeManifest(snap snapshot, runs []*run) []byte {
	be := binary.BigEndian
	b := be.AppendUint16([]byte(manifestMagic), indexVersion)
	b = be.AppendUint32(be.AppendUint32(b, snap.position.pack), snap.position.offset)
	b = be.AppendUint32(b, uint32(len(runs)))
	for _, r := range runs {
		b = be.AppendUint64(be.AppendUint64(b, r.name), uint64(r.entries))
	}
	for _, p := range snap.packs {
		b = be.AppendUint64(be.AppendUint32(b, p.number), p.salt)
		b = be.AppendUint32(be.AppendUint32(b, uint32(p.size)), uint32(p.live))
		if b = append(b, 0); p.suspect {
			b[len(b)-1] = 1
		}
	}
	return be.AppendUint32(b, castagnoli(b))
}

// readCheckpoint fills a new index from the manifest, if there is one.
func (x *index) readCheckpoint() (position, error) {
	b, err := x.disk.readIndexFile(manifestName)
	if errors.Is(err, fs.ErrNotExist) {
		return position{}, nil
	}
	if err != nil {
		return position{}, err
	}
	be, end := binary.BigEndian, len(b)-4
	bad := fmt.Errorf("%w: %s", errIndexDamaged, manifestName)
	if end < 10 || string(b[:8]) != manifestMagic || be.Uint32(b[end:]) != castagnoli(b[:end]) {
		return position{}, bad
	}
	if v := be.Uint16(b[8:]); v != indexVersion {
		return position{}, object.Errorf(object.KindVersion,
			"the index of the packs has format version %d, but this program reads version %d: start a newer bucketdb", v, indexVersion)
	}
	if end < manifestHead || int64(be.Uint32(b[18:]))*manifestRun > int64(end-manifestHead) {
		return position{}, bad
	}
	rest := b[manifestHead:end]
	for range be.Uint32(b[18:]) {
		r := &run{name: be.Uint64(rest), entries: int64(be.Uint64(rest[8:]))}
		r.file, err = x.disk.fs.OpenFile(OpIndexRead, x.disk.indexFile(runFileName(r.name)), os.O_RDONLY, 0)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w: %v", errIndexDamaged, err)
		}
		if err != nil {
			return position{}, err
		}
		x.runs, rest = append(x.runs, r), rest[manifestRun:]
	}
	for ; len(rest) >= manifestPack; rest = rest[manifestPack:] {
		p := packInfo{packName{be.Uint32(rest), be.Uint64(rest[4:])}, int64(be.Uint32(rest[12:])), int64(be.Uint32(rest[16:])), rest[20] != 0}
		x.packs[p.number], x.live = p, x.live+p.live
	}
	return position{be.Uint32(b[10:]), be.Uint32(b[14:])}, nil
}

func (d *disk) readIndexFile(name string) ([]byte, error) {
	f, err := d.fs.OpenFile(OpIndexRead, d.indexFile(name), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if errors.Is(err, syscall.EIO) {
		err = fmt.Errorf("%w: %v", errIndexDamaged, err)
	}
	return b, err
}

// checkpoint makes a snapshot durable and frees its memory. It rewrites older runs of up to maxMerge
// bytes in all. commit is given the step that replaces the manifest, and may refuse it. After an
// error the index is unchanged. Calls must not overlap with each other or with close.
func (x *index) checkpoint(ctx context.Context, snap snapshot, maxMerge int64, commit func(func() error) error) error {
	d, merged := x.disk, 0
	for n := int64(snap.recent.Len()); merged < len(x.runs); merged++ {
		r := x.runs[merged]
		if maxMerge -= r.pages() * blockSize; r.entries > 2*n || maxMerge < 0 {
			break
		}
		n += r.entries
	}
	r := &run{name: rand.Uint64()}
	path := d.indexFile(runFileName(r.name))
	var err error
	if r.file, err = d.fs.OpenFile(OpIndex, path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644); err != nil {
		return err
	}
	w, runs := newRunWriter(r), slices.Clone(x.runs[merged:])
	err = merge(sourcesFrom(object.ChunkID{}, snap.recent, x.runs[:merged]), func(e entry) error {
		if err := ctx.Err(); err != nil || !e.exists() && len(runs) == 0 { // no older entry is left to hide
			return err
		}
		return w.add(e)
	})
	if err == nil && r.entries > 0 {
		err, runs = w.finish(), slices.Insert(runs, 0, r)
	}
	if err == nil {
		err = d.writeManifest(encodeManifest(snap, runs), commit)
	}
	if err != nil || r.entries == 0 {
		// If a manifest names the run all the same, the next start rebuilds the index.
		_, _ = r.file.Close(), d.fs.Remove(OpIndexRemove, path)
	}
	if err == nil {
		x.install(snap, runs, x.runs[:merged])
	}
	return err
}

func (d *disk) writeManifest(b []byte, commit func(func() error) error) error {
	tmp := d.indexFile(manifestName + vfs.TempSuffix)
	if err := d.writeSynced(OpIndex, OpIndexSync, tmp, b); err != nil {
		return err
	}
	return commit(func() error {
		if err := d.fs.Rename(OpIndexRename, tmp, d.indexFile(manifestName)); err != nil {
			return err
		}
		return d.sync(context.Background(), d.indexDir())
	})
}

func (x *index) install(snap snapshot, runs, replaced []*run) {
	x.files.Lock()
	defer x.files.Unlock()
	closeRuns(replaced)
	x.runs = runs
	x.mu.Lock()
	defer x.mu.Unlock()
	x.backlog -= snap.backlog
	snap.recent.Scan(func(e entry) bool {
		if now, _ := x.recent.Get(e); now == e {
			x.recent.Delete(e)
		}
		return true
	})
}

// removeUnused removes the files that the last checkpoint does not need, except those to keep. What
// it cannot remove is harmless, and left for the next call.
func (x *index) removeUnused(keep func(name string) bool) {
	files, _ := x.disk.fs.ReadDir(OpIndexRead, x.disk.indexDir())
	for _, f := range files {
		name := f.Name()
		if name != manifestName && !keep(name) && !slices.ContainsFunc(x.runs, func(r *run) bool { return runFileName(r.name) == name }) {
			_ = x.disk.fs.Remove(OpIndexRemove, x.disk.indexFile(name))
		}
	}
}
