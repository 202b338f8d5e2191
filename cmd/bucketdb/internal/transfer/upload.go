// Package transfer copies files into the store, out of it and within it: a Manager transfers one
// file, with its holes and resumably, and Copy whole trees.
package transfer

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"mime"
	"os"
	"path/filepath"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/filetree"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A file larger than multipartFrom is uploaded in parallel parts, so a failure costs one part.
const (
	multipartFrom = 256 << 20
	partSize      = 64 << 20
	maxParts      = 10000
	partJobs      = 4
	abortTime     = 10 * time.Second
)

// Manager transfers single files. It is safe for concurrent use.
type Manager struct {
	Client   *api.Client
	Progress *cli.Progress
	// Preserve gives each copy the mode, the ACLs and the modification time of its source.
	Preserve bool
	Setuid   Setuid
	// Replace makes a download replace a device or FIFO, instead of writing to it.
	Replace     bool
	Checkpoints Checkpoints
	PartSize    int64 // overrides the default

	inheritances  sync.Map     // what passedOnBy has found, by remote.Location
	refusedSetuid atomic.Int64 // files
}

func (m *Manager) isLarge(size int64) bool { return size > cmp.Or(partJobs*m.PartSize, multipartFrom) }

// Upload stores a local file.
func (m *Manager) Upload(ctx context.Context, path string, to remote.Location) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	o := api.PutOptions{ContentType: mime.TypeByExtension(filepath.Ext(path))}
	source, err := filetree.EntryOfFile(path, info, localfs.Volume{})
	if err != nil {
		return err
	}
	later, err := m.uploadAttributes(ctx, source, to, &o)
	if err != nil {
		return err
	}
	if err := m.uploadContent(ctx, f, info, to, o); err != nil || !later {
		return err
	}
	return m.setAttributes(ctx, to, source)
}

func (m *Manager) uploadContent(ctx context.Context, f *os.File, info fs.FileInfo, to remote.Location, o api.PutOptions) (err error) {
	if !info.Mode().IsRegular() { // a pipe: its size is not known
		_, err = m.Client.Put(ctx, to.Bucket, to.Key, f, o)
		return err
	}
	size := info.Size()
	if size > object.MaxInline {
		if packed := pack(f, info, api.MaxDataRanges); packed != nil {
			m.Progress.Expect(packed.bytes)
			return m.uploadParts(ctx, f.Name(), packed, packed.bytes, to, o)
		}
	}
	m.Progress.Expect(size)
	if m.isLarge(size) {
		return m.uploadParts(ctx, f.Name(), f, size, to, o)
	}
	o.Size = size
	_, err = m.Client.Put(ctx, to.Bucket, to.Key, &cli.CountingReader{ReadSeeker: io.NewSectionReader(f, 0, size), Progress: m.Progress}, o)
	return err
}

// partSizeFor is the size of the parts of a file: such that maxParts suffice.
func partSizeFor(size int64) int64 {
	n := int64(partSize)
	for size > n*maxParts {
		n *= 2
	}
	return n
}

// uploadParts stores a large file, or a packedFile. If it fails, what was sent is dropped, unless a
// checkpoint lets another attempt continue.
func (m *Manager) uploadParts(ctx context.Context, path string, f io.ReaderAt, size int64, to remote.Location, o api.PutOptions) (err error) {
	var c *checkpoint
	if m.isLarge(size) {
		c = m.loadCheckpoint("upload", path, to)
	}
	id, stored, err := m.beginUpload(ctx, c, size, to, o)
	if err != nil {
		return err
	}
	resumable := c.save()
	defer func() {
		if err != nil && resumable && isInterruption(ctx, err) {
			return
		}
		if c.remove(); err != nil {
			AbortUpload(ctx, m.Client, to, id)
		}
	}()
	each := cmp.Or(m.PartSize, partSizeFor(size))
	parts := make([]api.Part, max(1, (size+each-1)/each))
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(partJobs)
	for i := range parts {
		g.Go(func() error {
			off := int64(i) * each
			n := min(each, size-off)
			if gctx.Err() == nil && n > 0 && isStored(stored[i+1], io.NewSectionReader(f, off, n)) {
				parts[i] = stored[i+1]
				m.Progress.Add(n)
				return nil
			}
			body := &cli.CountingReader{ReadSeeker: io.NewSectionReader(f, off, n), Progress: m.Progress}
			p, err := m.Client.PutPart(gctx, to.Bucket, to.Key, id, i+1, body, n)
			parts[i] = p
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	if packed, ok := f.(*packedFile); ok {
		_, err = m.Client.CompleteSparseUpload(ctx, to.Bucket, to.Key, id, api.SparseFile{Parts: parts, Size: packed.size, Data: packed.data}, api.Conditions{})
	} else {
		_, err = m.Client.CompleteUpload(ctx, to.Bucket, to.Key, id, parts, api.Conditions{})
	}
	return err
}

// AbortUpload drops a multipart upload, even if ctx has ended. It returns no error, because that of
// the transfer is the one to report.
func AbortUpload(ctx context.Context, client *api.Client, to remote.Location, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTime)
	defer cancel()
	_ = client.AbortUpload(ctx, to.Bucket, to.Key, id)
}

// holeBlock is the unit of holes.
const holeBlock = 4 << 10

// packedFile reads the data of a local file with holes, back to back.
type packedFile struct {
	file   *os.File
	size   int64 // of the file
	data   []api.DataRange
	starts []int64 // of each range among the packed bytes
	bytes  int64
}

// pack returns nil if the file has no holes, or its filesystem does not show them. Beyond limit
// ranges, the smallest holes count as data.
func pack(f *os.File, info os.FileInfo, limit int) *packedFile {
	p, smallestHole := &packedFile{file: f, size: info.Size()}, int64(1)
	for at := int64(0); at < p.size; {
		from, to, ok := localfs.NextData(f, info, at)
		if !ok || to <= at {
			return nil
		}
		if at = min(to, p.size); from < at {
			p.data = append(p.data, api.DataRange{Offset: from, Length: at - from})
		}
		for len(p.data) > limit {
			smallestHole = max(2*smallestHole, 2*holeBlock)
			p.data = fillHoles(p.data, smallestHole)
		}
	}
	for _, r := range p.data {
		p.starts, p.bytes = append(p.starts, p.bytes), p.bytes+r.Length
	}
	if p.bytes == p.size {
		return nil
	}
	return p
}

// fillHoles joins the ranges that are less than a distance apart.
func fillHoles(data []api.DataRange, distance int64) []api.DataRange {
	joined := data[:1]
	for _, r := range data[1:] {
		if last := &joined[len(joined)-1]; r.Offset-last.Offset-last.Length < distance {
			last.Length = r.Offset + r.Length - last.Offset
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

// ReadAt implements io.ReaderAt.
func (p *packedFile) ReadAt(b []byte, off int64) (n int, err error) {
	i := sort.Search(len(p.data), func(i int) bool { return p.starts[i]+p.data[i].Length > off })
	for ; i < len(p.data) && n < len(b) && err == nil; i++ {
		skip, got := off+int64(n)-p.starts[i], 0
		got, err = p.file.ReadAt(b[n:min(int64(len(b)), int64(n)+p.data[i].Length-skip)], p.data[i].Offset+skip)
		n += got
	}
	if n < len(b) {
		err = cmp.Or(err, io.EOF)
	}
	return n, err
}
