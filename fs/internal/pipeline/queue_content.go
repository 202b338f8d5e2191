package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Flush is a change of a file's content that is applied atomically.
type Flush struct {
	// Ranges are sorted and disjoint, and Data has their bytes in any number of pieces. Append and Truncate
	// are as in api.StepWrite.
	Ranges           []api.Range
	Data             []*arena.Buffer
	Append, Truncate bool
	// Source, if not 0, takes the place of Data.
	Source       object.InodeID
	SourceOffset int64
	// Attr may have a size only if there are no ranges.
	Attr  api.SetAttr
	Ctime int64 // that stat may have shown, or 0
	// ReservedIn is the bucket whose grant covers the bytes, or 0.
	ReservedIn object.InodeID
	User       op.User // who has made the change
	// AtOnce says to queue it only if that needs no wait.
	AtOnce bool
	// IsCanceled is called in one step with the queueing. It must not call the Pipeline or the Cache.
	IsCanceled func() bool
	// HandOn, if not nil, removes the former record of the change, together with the step's being recorded.
	HandOn func(*journal.Tx)
}

// Flushed is a file before and after a flush that was queued.
type Flushed struct {
	Inode         *object.Inode
	FormerSize    int64
	FormerVersion uint64
}

// QueueFlush queues a flush. It returns nil without an error if the caller must send that.
// Otherwise the caller may only read and release its buffers.
func (p *Pipeline) QueueFlush(ctx context.Context, ino object.InodeID, f Flush) (*Flushed, error) {
	n := need{inodes: []object.InodeID{ino}, inRequest: f.Source == 0, atOnce: f.AtOnce, handOn: f.HandOn, user: f.User}
	s := &queue.Step{Step: api.Step{Op: api.StepWrite, Inode: api.ID(ino), At: f.Ctime, Attr: f.Attr,
		Ranges: f.Ranges, Append: f.Append, Truncate: f.Truncate}}
	for _, r := range f.Ranges {
		n.bytes += r.Length
	}
	var content *arena.Buffer
	switch {
	case len(f.Ranges) == 0:
		s.Op = api.StepSetAttr
	case f.Source != 0:
		s.Op, s.Source, s.SourceOffset, n.inodes = api.StepCopy, api.ID(f.Source), f.SourceOffset, append(n.inodes, f.Source)
	case n.bytes > api.MaxStepBytes:
		return nil, nil
	default:
		content = p.join(f.Data, int(n.bytes))
		s.SetContent(content)
	}
	var out Flushed
	var err error
	out.Inode, err = p.queueing(ctx, n, func() *queue.Step {
		file, cover := p.view.Attr(ino), p.dir(p.view.File(ino).Cover())
		if f.IsCanceled() || n.bytes > 0 && cover.QuotaIn() != f.ReservedIn || f.Source != 0 && !p.mayCopy(f, cover) {
			return nil
		}
		out.FormerSize, out.FormerVersion = file.Size, file.Version
		s.Destroys = f.Attr.Size != nil && *f.Attr.Size < file.Size || len(f.Ranges) > 0 && !f.Append && f.Ranges[0].Offset < file.Size
		return s
	})
	if out.Inode == nil {
		content.Release()
		return nil, err
	}
	return &out, nil
}

// join returns a use of one buffer with the bytes of some.
func (p *Pipeline) join(pieces []*arena.Buffer, bytes int) *arena.Buffer {
	if len(pieces) == 1 {
		return pieces[0].Share()
	}
	joined := p.Arena.Get(bytes)
	for _, b := range pieces {
		joined.Append(b.Bytes())
	}
	return joined
}

// mayCopy reports whether a held source has all bytes of a copy at their final offsets, and is in the bucket of
// a directory.
func (p *Pipeline) mayCopy(f Flush, d *dir) bool {
	end := f.SourceOffset + f.Ranges[0].Length
	return end <= min(p.view.Attr(f.Source).Size, p.queue.AppendOffset(f.Source)) && p.isSameBucket(p.view.File(f.Source).Cover(), d.ID)
}

// AppendOffset is that of queue.Queue.
func (p *Pipeline) AppendOffset(file object.InodeID) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queue.AppendOffset(file)
}

// tailOf returns the Tail of a step that changes a file's content.
func (p *Pipeline) tailOf(s *queue.Step) *int64 {
	var end int64
	switch {
	case s.Append || !p.tails:
		return nil
	case s.Attr.Size != nil:
		end = *s.Attr.Size
	case len(s.Ranges) > 0:
		end = s.Ranges[len(s.Ranges)-1].Offset + s.Ranges[len(s.Ranges)-1].Length
	}
	if offset := p.queue.AppendOffset(object.InodeID(s.Inode)); end > offset {
		return &offset
	}
	return nil
}
