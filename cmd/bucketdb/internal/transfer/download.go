package transfer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/filetree"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Download writes an object to a local file, which appears whole or not at all.
// size is what the progress bar expects; with -1 it is taken from the response.
func (m *Manager) Download(ctx context.Context, from remote.Location, path string, size int64) error {
	err := m.downloadWhole(ctx, from, path, size)
	if object.IsKind(err, object.KindUnavailable) || object.IsKind(err, object.KindTimeout) {
		ctx, cancel := context.WithTimeout(ctx, abortTime)
		defer cancel()
		if _, headErr := m.Client.Head(ctx, from.Bucket, from.Key, api.Conditions{}); headErr == nil {
			return cli.EntryError{Err: err} // the cluster works, but cannot serve this content
		}
	}
	return err
}

func (m *Manager) downloadWhole(ctx context.Context, from remote.Location, path string, size int64) (err error) {
	if m.isLarge(size) {
		if c := m.loadCheckpoint("download", path, from); c != nil {
			return m.downloadResumably(ctx, c, from, path)
		}
	}
	if size >= 0 {
		m.Progress.Expect(size)
	}
	r, err := m.Client.Get(ctx, from.Bucket, from.Key, api.GetOptions{})
	if err != nil {
		return err
	}
	content := &objectContent{files: m, from: from, obj: r.Object, body: r}
	defer content.close()
	if err := requireRegular(from, r.Object); err != nil {
		return err
	}
	if size < 0 {
		m.Progress.Expect(r.Length)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
		return err
	}
	if info, err := os.Stat(path); err == nil && !m.Replace && !info.Mode().IsRegular() && !info.IsDir() {
		return writeInto(path, io.TeeReader(r, m.Progress)) // a device or pipe is written to, not replaced
	}
	mode, group := fs.FileMode(0o600), localfs.Group{} // until it is whole
	if m.Preserve {
		err = content.loadAttributes(ctx)
	} else {
		mode, group, err = content.plainPermissions(ctx, path) // less the umask, which os.CreateTemp would not allow for
	}
	if err != nil {
		return err
	}
	var tmp *os.File
	defer func() {
		if err != nil && tmp != nil {
			tmp.Close()
			os.Remove(tmp.Name())
		}
	}()
	temporary := filepath.Join(filepath.Dir(path), localfs.TemporaryName())
	err = localfs.Create(temporary, mode, group, func(mode fs.FileMode) (err error) {
		tmp, err = os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
		return err
	})
	if err != nil {
		return err
	}
	if err := cmp.Or(content.writeTo(ctx, tmp, r.Length), tmp.Close()); err != nil {
		return err
	}
	return content.install(tmp.Name(), path)
}

// Fetch streams an object into w.
func Fetch(ctx context.Context, client *api.Client, at remote.Location, w io.Writer) error {
	const advice = "Name one object in it; 'bucketdb ls' lists them."
	if at.IsDir() {
		return remote.OrDirectory(ctx, client, at, remote.NoMatch(at), advice)
	}
	r, err := client.Get(ctx, at.Bucket, at.Key, api.GetOptions{})
	if err != nil {
		return remote.OrDirectory(ctx, client, at, err, advice)
	}
	defer r.Close()
	if err := requireRegular(at, r.Object); err != nil {
		return err
	}
	_, err = io.Copy(cli.Unescaped(w), r)
	return err
}

// requireRegular refuses a symlink, device or FIFO.
func requireRegular(at remote.Location, obj api.Object) error {
	if obj.Type == 0 {
		return nil
	}
	kind, _ := obj.Type.MarshalText() // it was decoded from this
	return errNotRegular(at.String(), string(kind))
}

func errNotRegular(name, kind string) error {
	return cli.Advise(fmt.Errorf("%s is not a regular file (%s)", name, kind), "'bucketdb cp' copies only objects; 'bucketdb sync' keeps symlinks, and cp -a through a mount devices too.")
}

func writeInto(path string, r io.Reader) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return cmp.Or(err, f.Close())
}

const (
	downloadBuffer = 256 << 10
	// largeHole is the size from which a hole is worth the requests that find its end.
	largeHole = 4 << 20
)

var zeroBlock [holeBlock]byte

// objectContent writes one version of an object to a local file, and leaves its holes.
type objectContent struct {
	files *Manager
	from  remote.Location
	obj   api.Object
	body  *api.Reader // at off; nil if it has to be requested

	off    int64
	zeros  int64 // read since the last data or the last seek
	noSeek bool  // the node does not say where this version has data
	attr   *object.Inode
	denied bool // the attributes cannot be had
}

func (c *objectContent) close() {
	if c.body != nil {
		c.body.Close()
		c.body = nil
	}
}

// loadAttributes sets attr.
func (c *objectContent) loadAttributes(ctx context.Context) error {
	attr, err := c.files.Client.Attributes(ctx, c.from.Bucket, c.from.Key)
	switch {
	case err != nil:
		return err
	case c.obj.Inode != 0 && api.ID(attr.ID) != c.obj.Inode:
		return errors.New("it was replaced during its download")
	}
	c.attr = attr
	return nil
}

// hasHoles distinguishes a hole from stored zeros, which stay allocated.
func (c *objectContent) hasHoles(ctx context.Context) bool {
	if c.attr == nil && !c.denied {
		c.denied = c.loadAttributes(ctx) != nil
	}
	return c.attr != nil && c.attr.Blocks < c.attr.Size
}

// writeTo continues up to offset end, or past it to the end of a hole. f has nothing beyond off.
func (c *objectContent) writeTo(ctx context.Context, f *os.File, end int64) (err error) {
	buf := make([]byte, min(downloadBuffer, end-c.off))
	for c.off < end {
		if c.body == nil {
			c.body, err = c.files.Client.Get(ctx, c.from.Bucket, c.from.Key, api.GetOptions{
				Range: &object.Range{Start: c.off, End: -1}, Cond: api.Conditions{IfMatch: []string{c.obj.ETag}}})
			if err != nil {
				return err
			}
		}
		n, err := io.ReadFull(c.body, buf[:min(int64(len(buf)), end-c.off)])
		if err == nil {
			err = c.write(ctx, f, buf[:n])
		}
		if err != nil {
			return err
		}
		if c.zeros >= largeHole && !c.noSeek && c.obj.Size-c.off > largeHole {
			c.skipHole(ctx)
		}
	}
	if c.zeros > 0 {
		return f.Truncate(c.off)
	}
	return nil
}

// write writes the next bytes, except for the blocks that are holes.
func (c *objectContent) write(ctx context.Context, f *os.File, b []byte) error {
	c.files.Progress.Add(int64(len(b)))
	for len(b) > 0 {
		startsWithHole := func(b []byte) bool {
			n := min(len(b), holeBlock)
			return bytes.Equal(b[:n], zeroBlock[:n]) && c.hasHoles(ctx)
		}
		n, hole := 0, startsWithHole(b)
		for n < len(b) && startsWithHole(b[n:]) == hole {
			n = min(n+holeBlock, len(b))
		}
		if c.zeros += int64(n); !hole {
			c.zeros = 0
			if _, err := f.WriteAt(b[:n], c.off); err != nil {
				return err
			}
		}
		b, c.off = b[n:], c.off+int64(n)
	}
	return nil
}

// skipHole moves to the next data without reading the zeros before it. If it cannot, they are read.
func (c *objectContent) skipHole(ctx context.Context) {
	c.zeros = 1 // the file still ends in a hole
	ino := object.InodeID(c.obj.Inode)
	next, err := c.files.Client.Seek(ctx, ino, c.off, holeBlock, false)
	if object.IsKind(err, object.KindRange) {
		next, err = c.obj.Size, nil
	}
	var now *object.Inode
	if err == nil { // the file may have changed, or have differed from this snapshot of it all along
		now, err = c.files.Client.GetAttr(ctx, ino)
	}
	if c.noSeek = err != nil || now.Version != c.obj.Version; !c.noSeek && next-c.off >= largeHole {
		c.close()
		c.files.Progress.Add(next - c.off)
		c.off = next
	}
}

// install gives a whole download its attributes, if they are to be preserved, and then its name. A
// file that the filesystem refuses them for is kept all the same.
func (c *objectContent) install(temporary, path string) (err error) {
	if c.files.Preserve {
		e := c.files.ApplySetuid(path, filetree.EntryOfInode(c.attr))
		err = cmp.Or(localfs.DropACL(temporary), localfs.SetAttributes(temporary, e.Mode, e.ACLs, e.Group, c.obj.Modified, e.Owner))
	}
	if err := localfs.ReplaceOrRemove(path, func() error { return os.Rename(temporary, path) }); err != nil {
		return err
	}
	return err
}
