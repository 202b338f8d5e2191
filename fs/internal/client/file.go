package client

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The calls in this file take an open file.

// Reading says what Read reads.
type Reading struct {
	Off int64
	// Direct says that the frontend has not checked the file's size.
	Direct, NoAtime bool
	// Cached and Provisional are as in content.Read.
	Cached, Provisional bool
	// Loan, if not nil, may get the bytes in place of buf, which saves a copy. Return it even after an
	// error.
	Loan *readahead.Loan
}

// Read fills buf up to the end of the file.
func (c *Client) Read(caller context.Context, h *Handle, r Reading, buf []byte) (int, error) {
	if err := c.Ops.Credit.AwaitData(caller, 0); err != nil {
		return 0, err
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	if err := c.Writer.Complete(ctx, h.File); err != nil {
		return 0, err
	}
	n, err := c.reader.Read(ctx, h, content.Read{Off: r.Off, Direct: r.Direct, Cached: r.Cached, Provisional: r.Provisional, Loan: r.Loan}, buf)
	if err == nil {
		err = c.locks.ConfirmRead(ctx, h)
	}
	if err != nil {
		return 0, err
	}
	if c.Metrics.Read.Add(float64(n)); !r.NoAtime {
		c.atimes.noteRead(h.File.View())
	}
	return n, nil
}

// Write buffers data. Close, Sync or a timer flushes it.
func (c *Client) Write(caller context.Context, h *Handle, w content.Write) (content.Written, error) {
	if w.Append { // any other write can be repeated
		w.Call = op.CallOf(caller)
		if off, done, _ := c.Calls.Outcome(caller, w.Call); done { // it needs no request, so that is known
			return c.Writer.Appended(h.File, w, int64(off)), nil
		}
	}
	if !w.Mapped { // those must not hold up the drop of their pages
		if err := c.Ops.Credit.AwaitData(caller, len(w.Data)); err != nil {
			return content.Written{}, err
		}
		c.locks.BeforeWrite(caller, h)
		if err := c.Writer.Complete(caller, h.File); err != nil {
			return content.Written{}, err
		}
	}
	out, err := c.Writer.Write(caller, h, w)
	if err == nil {
		c.Metrics.written.Add(float64(len(w.Data)))
	}
	return out, err
}

// Close implements close(2) of one descriptor, whose POSIX locks belong to owner. Earlier writes are
// durable when it succeeds, or with Options.Writeback at least queued.
func (c *Client) Close(caller context.Context, who op.Caller, h *Handle, owner uint64) error {
	if c.locks.IsLocked(h.File) { // the release of its locks follows this flush
		defer c.Ops.Credit.Urge()()
	}
	err := c.Writer.Close(caller, who, h)
	return cmp.Or(err, c.locks.Close(caller, h, owner))
}

// Release ends a handle after its last Close.
func (c *Client) Release(h *Handle) { c.locks.Release(h) }

// Allocate implements fallocate(2).
func (c *Client) Allocate(caller context.Context, who op.Caller, h *Handle, a content.Allocation) error {
	if err := c.Writer.Complete(caller, h.File); err != nil {
		return err
	}
	return c.Writer.Allocate(caller, who, h, a, c.reader.IsCurrent)
}

// Copy implements copy_file_range(2), from src at from.Off.
func (c *Client) Copy(caller context.Context, who op.Caller, src *Handle, from Reading, dst *Handle, off, length int64) (int64, error) {
	if err := cmp.Or(c.Writer.Complete(caller, src.File), c.Writer.Complete(caller, dst.File)); err != nil {
		return 0, err
	}
	if size := src.File.View().Size; c.Pipeline.Writeback && size <= object.MaxInline && from.Off < size && length > 0 {
		return c.copyBytes(caller, who, src, from, dst, off, min(length, size-from.Off))
	}
	copied, err := c.Writer.Copy(caller, who, src, from.Off, dst, off, length)
	if copied > 0 && !from.NoAtime {
		c.atimes.noteRead(src.File.View())
	}
	return copied, err
}

// copyBytes is Copy from a file that has no chunks to share. Its bytes have probably come with its open,
// and are flushed with the other changes of dst.
func (c *Client) copyBytes(caller context.Context, who op.Caller, src *Handle, from Reading, dst *Handle, off, length int64) (int64, error) {
	buf := make([]byte, length)
	n, err := c.Read(caller, src, Reading{Off: from.Off, NoAtime: from.NoAtime}, buf)
	if n == 0 || err != nil {
		return 0, err
	}
	w := content.Write{Off: off, Data: buf[:n]}
	if !who.IsRoot() {
		w.KillSuid = who
	}
	if _, err := c.Write(caller, dst, w); err != nil {
		return 0, err
	}
	return int64(n), nil
}

// Seek finds the next hole or data, or fails with KindRange. Only the cluster knows the holes, so it
// flushes first.
func (c *Client) Seek(caller context.Context, h *Handle, off int64, hole bool) (int64, error) {
	if off < 0 || off > object.MaxFileSize {
		return 0, &object.Error{Kind: object.KindRange}
	}
	if err := cmp.Or(c.Writer.Await(caller, h.File), c.Writer.CheckRead(h)); err != nil {
		return 0, err
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	return c.Pipeline.Seek(ctx, h.File.ID, off, cluster.DiskBlock, hole)
}

// Warm puts a range of a file into Options.Disk, and returns how many bytes it had to fetch.
func (c *Client) Warm(caller context.Context, h *Handle, off, length int64) (int64, error) {
	if err := c.Ops.Credit.AwaitData(caller, 0); err != nil {
		return 0, err
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	if err := c.Writer.Complete(ctx, h.File); err != nil {
		return 0, err
	}
	return c.reader.Warm(ctx, h, off, length)
}

// Prefetched returns the bytes that were read ahead.
func (c *Client) Prefetched() int64 {
	used, _ := c.reader.Budget.Stats()
	return used
}

// Poll invalidates an open file's pages if it has changed, for when events are late.
func (c *Client) Poll(caller context.Context, fl *content.File) error {
	ctx, stop := c.Ops.Wait(caller)
	defer stop()
	n, err := c.Pipeline.GetAttr(ctx, fl.ID)
	if err != nil || n.Version <= c.Inodes.PageVersion(fl.ID) {
		return err
	}
	if fl.Update(n); fl.Polled.Swap(n.Version) != n.Version {
		c.Cache.NoteChange(fl.ID, n.Change, metacache.Listings)
		c.Inodes.NoteEvent(fl.ID, n.Change)
		c.Events.DistrustPages(fl.ID)
	}
	return nil
}
