package kernel

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// File is an open file as the kernel has it.
type File struct {
	*content.File
	// Appenders counts the handles that write with direct I/O.
	Appenders atomic.Int32

	handles        int // guarded by table.mu
	pages          pageTracker
	stuck          atomic.Bool               // a page invalidation has timed out and is still running
	permsChangedAt atomic.Pointer[time.Time] // when the kernel was last sent a new mode or owner
}

// Open counts a handle of a file. Call Release before the client's.
func (k *Kernel) Open(of *content.File) *File {
	k.table.mu.Lock()
	defer k.table.mu.Unlock()
	if k.table.open[of.ID] == nil {
		k.table.open[of.ID] = &File{File: of}
		n := k.table.ensure(of.ID)
		n.ends = sizeRange{n.minSize, n.maxSize}
	}
	k.table.open[of.ID].handles++
	return k.table.open[of.ID]
}

// Release undoes Open.
func (k *Kernel) Release(fl *File) {
	k.table.mu.Lock()
	defer k.table.mu.Unlock()
	if fl.handles--; fl.handles == 0 {
		delete(k.table.open, fl.ID)
		k.table.forget(fl.ID, 0)
	}
}

// IsOpen reports whether the kernel has a handle of a file.
func (k *Kernel) IsOpen(ino object.InodeID) bool { return k.table.file(ino) != nil }

// OpenFiles returns all such files.
func (k *Kernel) OpenFiles() (open []object.InodeID) {
	for _, fl := range k.table.files() {
		open = append(open, fl.ID)
	}
	return open
}

// BeforeOpen precedes the reply to an open of n. The kernel drops the pages only after that reply,
// and a concurrent open could be told to keep them before then.
func (k *Kernel) BeforeOpen(ctx context.Context, fl *File, n *object.Inode, truncated bool) error {
	if truncated {
		k.table.lowerSize(n.ID, 0)
	}
	if truncated || k.Inodes.HasSize(n) {
		return nil
	}
	return k.refreshForOpen(ctx, fl, n, !k.Events.IsOwnVersion(n))
}

// NoteKept records that an open keeps the file's pages.
func (fl *File) NoteKept() { fl.pages.noteTail() }

// AddReader records a thread that may read cached pages without any request.
func (fl *File) AddReader(thread uint32) { fl.pages.addReader(thread) }

// NoteGrown records that the kernel's size of a file is at least size.
func (k *Kernel) NoteGrown(fl *File, size int64) { k.table.raiseSize(fl.ID, size) }

// Read calls read for the bytes of a READ, which are in buf unless they are lent, and returns the reply.
func (k *Kernel) Read(fl *File, in *fuse.ReadIn, buf []byte, read func([]byte, *readahead.Loan) (int, error)) (fuse.ReadResult, error) {
	r := &pageRead{span: dirty.Span{From: int64(in.Offset), To: int64(in.Offset) + int64(in.Size)}}
	if in.ReadFlags&fuse.READ_LOCKOWNER == 0 { // only direct reads carry a lock owner
		fl.pages.beginRead(r, in.Pid)
	}
	n, err := read(buf[:min(len(buf), int(in.Size))], &r.loan)
	if err != nil {
		n = 0
	} else if n < int(in.Size) {
		k.table.noteShortRead(fl.ID, int64(in.Offset)+int64(n))
	}
	if r.data = buf[:n]; r.loan.Data != nil {
		r.data = r.loan.Data[:n]
	}
	if r.tracker != nil && n < int(in.Size) {
		r.tracker.noteTail()
	}
	if err != nil {
		r.Done()
		return nil, err
	}
	return r, nil
}

// Write is one WRITE, from the kernel's side.
type Write struct {
	File     *File
	In       *fuse.WriteIn
	Data     []byte
	Appended bool
	// Uncache says that the write is an append through the page cache, which must not keep its bytes.
	Uncache bool
	late    *racingWrite // if cached pages may lack it
}

func (w *Write) span() dirty.Span {
	return dirty.Span{From: int64(w.In.Offset), To: int64(w.In.Offset) + int64(len(w.Data))}
}

func (w *Write) isDirect() bool { return w.In.WriteFlags&fuse.WRITE_LOCKOWNER != 0 }

func (w *Write) isMapped() bool { return w.In.WriteFlags&fuse.WRITE_CACHE != 0 }

// Admit is that of content.Write.
func (w *Write) Admit(size int64) (skip dirty.Span) {
	at := w.span()
	if w.isMapped() {
		return w.File.pages.beginWriteback(at)
	}
	// The kernel keeps a page that the write fills, and one that it had before. That is the last page,
	// which beginWrite knows of, unless the file is longer than the kernel assumes.
	uncache := w.Uncache && (size != at.From || dirty.RoundUp(at.From, memoryPage())+memoryPage() <= at.To)
	grown := max(size, at.To)
	if w.Appended {
		size, grown = at.From, size+int64(len(w.Data)) // the kernel's size
	}
	if w.late = w.File.pages.beginWrite(at, size, uncache); w.late != nil && !w.late.pastEOF.Empty() && w.isDirect() {
		w.File.GrownSize.Store(grown) // a stat may report the new size before this reply does
	}
	return dirty.Span{}
}

// AfterWrite precedes the reply to a write that the client has buffered. It begins an operation
// only if it must wait.
func (k *Kernel) AfterWrite(caller context.Context, ops *op.Runner, w *Write) error {
	if w.late != nil {
		ctx, done := ops.BeginNow(caller)
		defer done()
		if err := k.repairPages(ctx, w.File, w.late, w.Data, w.isDirect()); err != nil {
			// After EINTR the program would write the data again.
			if k.dropPages(w.File.ID); !errors.Is(err, op.ErrInterrupted) {
				return syscall.EIO
			}
		}
	}
	k.table.noteWritten(w)
	return nil
}

// AfterFailedWrite precedes the reply to a write that has failed, perhaps after Admit and AfterWrite. The
// kernel keeps its size.
func (k *Kernel) AfterFailedWrite(w *Write) {
	k.table.noteShortRead(w.File.ID, w.File.State().Stored.Size) // undoes noteWritten
	k.table.forgetEnds(w.File)
	if w.late != nil {
		w.File.pages.endWrite()
		k.dropPages(w.File.ID)
	}
}

// CollectMappedPages has the kernel send the dirty pages of a file's shared mappings. Its only
// message for that is an invalidation, which writes dirty pages back before it drops them.
func (k *Kernel) CollectMappedPages(ctx context.Context, fl *File) error {
	return awaitKernel(ctx, fl, func() { k.send(invalidation{ino: fl.ID, pages: true}) })
}

// DropPagesNow is CollectMappedPages for an inode that may not be open. It does not wait for the
// queue of invalidations, which a read of any file can hold up during an outage.
func (k *Kernel) DropPagesNow(ctx context.Context, ino object.InodeID) {
	if fl := k.table.file(ino); fl != nil {
		_ = k.CollectMappedPages(ctx, fl) // the caller knows when ctx has ended
	}
}
