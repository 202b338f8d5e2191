package fs

import (
	"context"
	"encoding/binary"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/internal/warmup"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// evictionWait is how long a warmup waits for the cache directory to accept a range.
const evictionWait = 20 * time.Second

// Ioctl supports only warmup.Command. cp --reflink=auto expects ENOTTY for FICLONE.
func (f *filesystem) Ioctl(cancel <-chan struct{}, in *fuse.IoctlIn, request []byte, _ *fuse.IoctlOut, reply []byte) fuse.Status {
	if in.Cmd != warmup.Command {
		return fuse.Status(syscall.ENOTTY)
	}
	if f.reader.disk == nil {
		return fuse.Status(warmup.ErrNoCache)
	}
	var args warmup.Args
	_, err := binary.Decode(request, binary.NativeEndian, &args)
	if err != nil || args.Offset < 0 || args.Offset%warmup.MaxLength != 0 || args.Length < 0 || args.Length > warmup.MaxLength {
		return fuse.EINVAL
	}
	if args.Length > 0 {
		h := f.handles.file(in.Fh)
		if h == nil {
			return fuse.EBADF
		}
		ctx, done := f.begin(caller{cancel, in.Pid})
		defer done()
		var st fuse.Status
		if args.Fetched, st = f.reader.warm(ctx, h, args.Offset, args.Length); st != fuse.OK {
			return st
		}
	}
	if args.Capacity, err = f.reader.disk.Capacity(); err != nil {
		return fuse.ToStatus(err)
	}
	if _, err := binary.Encode(reply, binary.NativeEndian, args); err != nil {
		return fuse.EINVAL
	}
	return fuse.OK
}

// warm puts a range of a file's committed content into the disk cache, and returns how many bytes
// it had to fetch.
func (rd *fileReader) warm(ctx context.Context, h *handle, off, length int64) (int64, fuse.Status) {
	h.file.mu.Lock()
	base := h.file.base
	h.file.mu.Unlock()
	if length = min(length, base.Size-off); length <= 0 || base.Version == 0 {
		return 0, fuse.OK
	}
	rd.noteSmallFile(base)
	content, data := contentOf(base), make([]byte, length)
	if rd.disk.Holds(content, off, data) {
		return 0, fuse.OK
	}
	var err error
	if base.Size <= readahead.SmallFile {
		err = h.prefetch.Read(ctx, off, data, base) // it has probably arrived with the open
	} else {
		_, err = fileSource{rd.core, h.file}.Fetch(ctx, off, data, base)
	}
	if object.IsKind(err, object.KindPrecondition) {
		return 0, fuse.Status(warmup.ErrChanged)
	} else if err != nil {
		return 0, statusOfInode(err)
	}
	// Write drops the data while the cache is full, or while another process updates its usage.
	scratch, start := make([]byte, length), time.Now()
	for pause := time.Duration(0); !rd.disk.Holds(content, off, scratch); pause = min(2*pause+time.Millisecond, time.Second) {
		if time.Since(start) > evictionWait || wait.Sleep(ctx, pause) != nil {
			return 0, fuse.Status(warmup.ErrFull)
		}
		rd.disk.Write(content, off, data)
	}
	return length, fuse.OK
}

// noteSmallFile records what versionOnDisk needs, whenever the kernel gets an inode's attributes.
func (rd *fileReader) noteSmallFile(n *object.Inode) {
	if rd.disk != nil && n.Type == object.TypeRegular && 0 < n.Size && n.Size <= readahead.SmallFile {
		rd.nodes.NoteContent(n)
	}
}

// versionOnDisk returns the version of a small file that is in the disk cache, or 0. An open need
// not fetch the content of that version.
func (rd *fileReader) versionOnDisk(ino object.InodeID) uint64 {
	if rd.disk == nil {
		return 0
	}
	n := rd.nodes.LastContent(ino)
	if n == nil || !rd.disk.HasBegun(contentOf(n)) {
		return 0
	}
	return n.Version
}
