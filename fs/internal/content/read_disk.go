package content

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/blocks"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/internal/warmup"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// readDisk fills a prefix of dst from the disk cache and returns its length. It returns 0 if the
// version is no longer current; the cluster then refuses that version and the read restarts.
// Without this check a mapping, for which the kernel requests only pages, would get stale bytes
// forever.
func (r *Reader) readDisk(ctx context.Context, fl *File, of *object.Inode, off int64, dst []byte) int {
	if r.Disk == nil {
		return 0
	}
	n := r.blocks.Read(ctx, of, off, dst)
	if n == 0 || !r.IsCurrent(ctx, fl, of) {
		return 0
	}
	return n
}

// IsCurrent reports whether an open file still has the given version. It uses the attribute cache,
// or else fetches the inode.
func (r *Reader) IsCurrent(ctx context.Context, fl *File, of *object.Inode) bool {
	if cached, _ := r.Cache.Get(of.ID); cached != nil { // no other client has changed it
		return fl.State().Stored.Version == of.Version
	}
	stamp := r.Cache.Stamp()
	n, err := r.Pipeline.GetAttr(ctx, of.ID)
	if err != nil || n.Version != of.Version {
		return false
	}
	fl.Update(n)
	r.Cache.Put(n, stamp)
	return true
}

// evictionWait is how long a warmup waits for the cache directory to accept a range.
const evictionWait = 20 * time.Second

// Warm puts a range of a file's committed content into the disk cache, and returns how many bytes
// it had to fetch.
func (r *Reader) Warm(ctx context.Context, h *Handle, off, length int64) (int64, error) {
	base := h.File.State().Stored
	if length = min(length, base.Size-off); length <= 0 || base.Version == 0 {
		return 0, nil
	} else if base.Version > inodes.Provisional {
		return 0, warmup.ErrChanged
	}
	r.NoteSmallFile(base)
	data := make([]byte, length)
	if r.blocks.Holds(ctx, base, off, data) {
		return 0, nil
	}
	var err error
	if base.Size <= readahead.SmallFile {
		err = h.prefetch.Read(ctx, off, data, base, nil) // it has probably arrived with the open
	} else {
		_, err = fileSource{r, h.File}.Fetch(ctx, off, data, base)
	}
	if object.IsKind(err, object.KindPrecondition) {
		return 0, warmup.ErrChanged
	} else if err != nil {
		return 0, err
	}
	// Write drops the data while the cache is full, or while another process updates its usage.
	scratch, start := make([]byte, length), time.Now()
	pauses := wait.Doubling(time.Millisecond, time.Second, 0)
	for pause := time.Duration(0); !r.blocks.Holds(ctx, base, off, scratch); pause = pauses.NextBackOff() {
		if time.Since(start) > evictionWait || wait.Sleep(ctx, pause) != nil {
			return 0, warmup.ErrFull
		}
		r.blocks.Write(base, off, data)
	}
	return length, nil
}

// NoteSmallFile records what VersionOnDisk needs, whenever the frontend gets an inode's attributes.
func (r *Reader) NoteSmallFile(n *object.Inode) {
	if r.Disk != nil && n.Type == object.TypeRegular && 0 < n.Size && n.Size <= readahead.SmallFile {
		r.Inodes.NoteContent(n)
	}
}

// VersionOnDisk returns the version of a small file that is in the disk cache, or 0. An open need
// not fetch the content of that version.
func (r *Reader) VersionOnDisk(ino object.InodeID) uint64 {
	if r.Disk == nil {
		return 0
	}
	n := r.Inodes.LastContent(ino)
	if n == nil || !r.Disk.HasBegun(blocks.Key(n)) {
		return 0
	}
	return n.Version
}
