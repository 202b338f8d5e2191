package chunk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Ref is what there is to know of a stored chunk besides its id.
type Ref struct {
	SHA256 [32]byte // of the logical bytes
	Length int64    // logical bytes
	Stored int64    // bytes of its frames on disk, compressed where that helped
}

// Put stores data (1 byte to MaxLength, not kept after the return) under id.
// When it returns nil the chunk is durable, also when it was there already.
// Another content under the same id is KindConflict; a full disk KindNoSpace.
// After an error the chunk is absent or whole, and Put may be called again.
func (s *Store) Put(ctx context.Context, id object.ChunkID, data []byte) (Ref, error) {
	return s.put(ctx, id, [][]byte{data}, nil)
}

// PutHash is Put for a caller that has the SHA-256 of data already. A wrong one
// makes a chunk that fails its checks.
func (s *Store) PutHash(ctx context.Context, id object.ChunkID, data []byte, sha [32]byte) (Ref, error) {
	return s.put(ctx, id, [][]byte{data}, func() [32]byte { return sha })
}

// PutPieces is Put for data that lies in pieces, one after another. All but the
// last have the same length, a multiple of FrameSize; the last is not longer.
func (s *Store) PutPieces(ctx context.Context, id object.ChunkID, pieces [][]byte) (Ref, error) {
	return s.put(ctx, id, pieces, nil)
}

// PutPiecesHash is PutPieces for a caller that supplies the SHA-256. The store calls sum as late as
// it can, and may call it several times. A wrong hash makes a chunk that fails its checks. If sum
// is nil, the store computes the hash.
func (s *Store) PutPiecesHash(ctx context.Context, id object.ChunkID, pieces [][]byte, sum func() [32]byte) (Ref, error) {
	return s.put(ctx, id, pieces, sum)
}

func (s *Store) put(ctx context.Context, id object.ChunkID, pieces [][]byte, sum func() [32]byte) (Ref, error) {
	data, err := newContent(pieces)
	if err != nil {
		return Ref{}, failed("chunk.put", id, err)
	}
	if sum == nil {
		sum = hashing(data)
		defer sum() // the hash reads data, which is the caller's again when we return
	}
	g, err := s.hold(ctx, id)
	if err != nil {
		return Ref{}, failed("chunk.put", id, err)
	}
	defer g.release()
	ref, found, err := g.putAgain(ctx, sum)
	if !found && err == nil {
		ref, err = s.putNew(ctx, id, data, sum)
	}
	return ref, failed("chunk.put", id, err)
}

// putAgain deals with an id that is there already: it checks that copy from
// first byte to last and makes it durable. A damaged copy is moved away and
// reported as not found.
func (g *grip) putAgain(ctx context.Context, sum func() [32]byte) (ref Ref, found bool, err error) {
	for _, d := range g.rank(g.id) {
		if !d.takesWrites() && g.hasWritableBesides(d) {
			continue
		}
		info, err := g.check(ctx, d, g.id)
		switch {
		case object.IsKind(err, object.KindNotFound), g.absorb(d, err):
			continue
		case object.IsKind(err, object.KindCorrupt):
			if err := g.moveAway(ctx, d, err); err != nil {
				return Ref{}, false, err
			}
			continue
		case err != nil:
			return Ref{}, false, err
		case info.SHA256 != sum():
			return Ref{}, true, object.Errorf(object.KindConflict, "the chunk already exists with different content")
		}
		if err := d.settleCopy(ctx, g.id); !g.absorb(d, err) {
			return info.Ref, true, err
		}
	}
	return Ref{}, false, nil
}

// settleCopy makes sure that the disk's copy of a chunk is durable. A record in the index is.
func (d *disk) settleCopy(ctx context.Context, id object.ChunkID) error {
	if has, err := d.packs.has(id); err != nil || has {
		return cmp.Or(err, d.failure())
	}
	return d.settleChunk(ctx, id)
}

// putNew writes the chunk to the first disk that takes it.
func (s *Store) putNew(ctx context.Context, id object.ChunkID, data content, sum func() [32]byte) (Ref, error) {
	enc, err := s.encode(data, s.compressionFor(id))
	if err != nil {
		return Ref{}, err
	}
	defer enc.release()
	var failures []error
	for _, d := range s.rankForPut(id) {
		if err := ctx.Err(); err != nil {
			return Ref{}, err
		}
		named, err := s.putOn(ctx, d, id, enc, sum)
		if s.notePut(d, err); err == nil {
			if slices.ContainsFunc(s.disks(), s.bypassed) {
				s.files.evict(id) // which may be a damaged copy there
			}
			s.stats.puts.Add(1)
			s.stats.putBytes.Add(data.length)
			s.stats.storedBytes.Add(enc.stored)
			return Ref{SHA256: sum(), Length: data.length, Stored: enc.stored}, nil
		}
		if s.absorb(d, err) {
			continue // its error would hide that the others are full
		}
		if named {
			return Ref{}, err // a second copy elsewhere would help nobody
		}
		failures = append(failures, err)
	}
	return Ref{}, noDisk(failures)
}

// putOn makes a chunk durable on one disk. named reports that its file has its name, or that the
// index has its record, even after an error.
func (s *Store) putOn(ctx context.Context, d *disk, id object.ChunkID, p *encoded, sum func() [32]byte) (named bool, err error) {
	d.puts.Add(1)
	defer d.puts.Add(-1)
	d.writing.RLock()
	defer d.writing.RUnlock()
	if err := d.writable(p.fileSize(), s.opts.Reserve); err != nil {
		return false, err
	}
	defer d.filled()
	old, err := d.packs.lookup(id) // its pack is missing, or an evacuation replaces it
	if err != nil {
		return false, err
	}
	if old.exists() {
		defer s.files.evict(id)
	}
	if s.fitsPack(p.length) {
		return d.packs.append(p.record(id, old.location, sum))
	}
	f, err := s.createTemp(d, id)
	if err != nil {
		return false, err
	}
	if err = p.writeTo(f, id, sum); err == nil {
		err = f.Sync(OpSync)
	}
	closeWith(f, &err)
	written := err == nil
	if err := d.publish(f.Name(), id, err); err != nil {
		if written {
			d.files.recheck(id) // a rename can take effect and still fail
		}
		return false, err
	}
	d.files.set(id, p.fileSize())
	if err = d.settleChunk(ctx, id); err == nil && old.exists() {
		_, err = d.packs.remove([]entry{old}, discard)
	}
	return true, err
}

// noDisk sums up why no disk took a chunk: KindNoSpace when all are full.
func noDisk(failures []error) error {
	if len(failures) == 0 {
		return object.Errorf(object.KindUnavailable, "no disk accepted the chunk: all have failed")
	}
	kind := object.KindNoSpace
	for _, err := range failures {
		full := object.IsKind(err, object.KindNoSpace) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
		if !full {
			kind = object.KindOf(err)
		}
	}
	if kind == object.KindNotFound { // a file of ours vanished: that is no answer to a put
		kind = object.KindInternal
	}
	return object.Errorf(kind, "no disk accepted the chunk: %w", errors.Join(failures...))
}

// createTemp creates a chunk's directory and a temporary file for it.
func (s *Store) createTemp(d *disk, id object.ChunkID) (vfs.File, error) {
	if err := d.makeLeaf(id); err != nil {
		return nil, err
	}
	tmp := filepath.Join(d.tmp(), fmt.Sprintf("%s.%d", id, s.temps.Add(1)))
	return d.fs.OpenFile(OpCreate, tmp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
}

// publish gives a temporary file its chunk's name. err is the outcome of writing it. After any
// error, publish removes the file instead.
func (d *disk) publish(tmp string, id object.ChunkID, err error) error {
	if err == nil {
		err = d.fs.Rename(OpRename, tmp, d.path(id))
	}
	if err == nil {
		return nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		d.unsettle(id) // somebody removed the directory: the next try makes it again
	}
	if rerr := d.fs.Remove(OpAbandon, tmp); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) {
		err = errors.Join(err, rerr)
	}
	return err
}
