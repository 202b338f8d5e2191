package fs

import (
	"encoding/binary"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/internal/diskcache"
	"github.com/skshohagmiah/bucketdb/internal/warmup"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// openDisk opens the disk cache, if one is configured.
//
// The mount always copies cached bytes itself. FOPEN_PASSTHROUGH would let the kernel read them
// without verifying checksums, would hide remote changes from open descriptors, and would make the
// kernel refuse other opens of the inode that use the page cache.
func (o Options) openDisk() (*diskcache.Cache, error) {
	if o.CacheDir == "" {
		return nil, nil
	}
	c, err := diskcache.OpenWith(diskcache.Options{Dir: o.CacheDir, Size: o.CacheBytes, MountPoint: o.Dir, Logger: o.Logger,
		Timeout: min(diskcache.DefaultTimeout, o.OpTimeout/4)}) // the read must still have time for the cluster
	if err != nil {
		return nil, object.Errorf(object.KindOf(err), "cannot use the cache directory; choose another or disable the cache: %w", err)
	}
	return c, nil
}

// Ioctl supports only warmup.Command. cp --reflink=auto expects ENOTTY for FICLONE.
func (f *filesystem) Ioctl(cancel <-chan struct{}, in *fuse.IoctlIn, request []byte, _ *fuse.IoctlOut, reply []byte) fuse.Status {
	if in.Cmd != warmup.Command {
		return fuse.Status(syscall.ENOTTY)
	}
	if f.disk == nil {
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
		r := f.request(cancel, &in.InHeader)
		defer r.end()
		if args.Fetched, err = f.client.Warm(r, h.Handle, args.Offset, args.Length); err != nil {
			return statusOfInode(err)
		}
	}
	if args.Capacity, err = f.disk.Capacity(); err != nil {
		return fuse.ToStatus(err)
	}
	if _, err := binary.Encode(reply, binary.NativeEndian, args); err != nil {
		return fuse.EINVAL
	}
	return fuse.OK
}
