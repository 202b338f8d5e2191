package chunk

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/skshohagmiah/bucketdb/storage/object"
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

func (d *disk) indexHome() tableDir {
	return tableDir{fs: d.fs, path: d.indexDir(), sync: func() error { return d.sync(context.Background(), d.indexDir()) }}
}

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
		r, err := x.disk.indexHome().openRun(be.Uint64(rest), int64(be.Uint64(rest[8:])))
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w: %v", errIndexDamaged, err)
		}
		if err != nil {
			return position{}, err
		}
		x.disk.openCopy(r)
		x.setRuns(append(x.runs, r))
		rest = rest[manifestRun:]
	}
	for ; len(rest) >= manifestPack; rest = rest[manifestPack:] {
		p := packInfo{packName: packName{be.Uint32(rest), be.Uint64(rest[4:])},
			size: int64(be.Uint32(rest[12:])), live: int64(be.Uint32(rest[16:])), suspect: rest[20] != 0}
		x.packs[p.number], x.live = p, x.live+p.live
	}
	return position{be.Uint32(b[10:]), be.Uint32(b[14:])}, nil
}

func (d *disk) readIndexFile(name string) ([]byte, error) {
	b, err := d.indexHome().readFile(name)
	if errors.Is(err, syscall.EIO) {
		err = fmt.Errorf("%w: %v", errIndexDamaged, err)
	}
	return b, err
}

// checkpoint makes a snapshot durable and frees its memory. It rewrites older runs of up to maxMerge
// bytes in all. commit is given the step that replaces the manifest, and may refuse it. After an
// error the index is unchanged. Calls must not overlap with each other or with close.
func (x *index) checkpoint(ctx context.Context, snap snapshot, maxMerge int64, commit func(func() error) error) error {
	home := x.disk.indexHome()
	err := x.flush(ctx, home, snap.recent, x.runsToMerge(int64(snap.recent.Len()), maxMerge), func(runs []*run) error {
		return home.writeManifest(encodeManifest(snap, runs), commit)
	})
	if err == nil {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.backlog -= snap.backlog
	}
	return err
}

// removeUnused removes the files that the last checkpoint does not need, except those to keep.
func (x *index) removeUnused(keep func(name string) bool) {
	x.disk.indexHome().removeExcept(func(name string) bool { return x.needs(name) || keep(name) })
}
