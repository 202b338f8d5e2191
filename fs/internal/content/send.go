package content

import (
	"context"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/internal/sendgate"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// sender sends one layer. base is the latest known inode at the cluster.
type sender struct {
	w     *Writer
	fl    *File
	layer *dirty.Layer
	job   *flushJob
	base  *object.Inode
	sent  []bool
	// how much of a split append was stored before a part was refused
	partial   struct{ extent, bytes int }
	punched   bool  // the cluster has made the layer's holes
	cutDone   bool  // the cluster has made the layer's cut
	grown     bool  // the cluster has extended the file to the layer's Grow
	all       bool  // the cluster has everything
	split     bool  // the layer is one extent, but too large for one request
	finishing bool  // only the layer's last extent is left to send
	lost      error // why the outcome of an append will never be known
	pending   *indeterminate
	// beforeFence says that a crashed worker has sent the layer. The fence of that worker waits for pending.
	beforeFence bool
	changes     uint64 // File.changes when it began
	// File.mu guards these. heard is when it began or last got a response, by the session's clock.
	heard   time.Duration
	guarded []api.Range // of its condition; nil until it needs them
	// The latest publication only ends the draft. Parallel requests clear this.
	discarding atomic.Bool
}

// sendDirect sends the layer without a draft: the cut, the positional extents in parallel, then the
// appended extents in order. The last request carries the attributes.
func (s *sender) sendDirect() error {
	attr := s.layer.PendingAttr()
	s.finishing = false
	if cut := s.layer.Cut; cut >= 0 && len(s.layer.Extents) == 0 && s.layer.End == cut {
		attr.Size = &cut
		return s.resize(attr, effect{completes: true})
	}
	whole, err := s.cut()
	if err != nil {
		return err
	}
	reach := s.base.Size
	var plain, tails []int
	for i, e := range s.layer.Extents {
		if e.Appended {
			tails = append(tails, i)
		} else {
			plain = append(plain, i)
			reach = max(reach, e.End())
		}
	}
	size := s.layer.Grow
	grow := !whole && size > reach
	last := -1 // the extent that carries the attributes
	switch {
	case len(tails) > 0:
		last, tails = tails[len(tails)-1], tails[:len(tails)-1]
	case len(plain) > 0 && !grow:
		last, plain = plain[len(plain)-1], plain[:len(plain)-1]
	}
	if err := op.Parallel(maxSending, plain, func(i int) error { return s.write(i, api.WriteOptions{}, false) }); err != nil {
		return err
	}
	if grow && last < 0 && s.layer.Cut >= 0 {
		attr.Size = &size
	} else if grow {
		if err := s.extend(size); err != nil {
			return err
		}
	}
	if err := s.writeAppends(tails); err != nil {
		return err
	}
	if last >= 0 {
		alone := len(plain)+len(tails) == 0
		s.finishing = true
		return s.write(last, api.WriteOptions{Attr: attr, Truncate: whole}, alone)
	}
	switch {
	case attr.Size != nil:
		return s.resize(attr, effect{completes: true})
	case attr.IsZero():
		return nil
	}
	_, err = s.sendRecorded(effect{completes: true}, func(ctx context.Context) error { return s.setAttr(ctx, attr) })
	return err
}

// request sends a request that is safe to repeat.
func (s *sender) request(send func(ctx context.Context) error) error {
	_, err := s.sendRecorded(effect{}, send)
	return err
}

// newToken returns an idempotency token, unless the job was canceled. The check and the token are
// one step under the fence, so discarded changes are never sent under a new session.
func (s *sender) newToken(ctx context.Context) (context.Context, cluster.Kept, error) {
	if err := s.w.Pipeline.AwaitFile(ctx, s.fl.ID); err != nil { // its loss cancels the job
		return nil, nil, err
	}
	if err := sendgate.Pass(ctx); err != nil { // the session may end during this wait
		return nil, nil, err
	}
	s.w.Session.Fence.RLock()
	defer s.w.Session.Fence.RUnlock()
	if s.job.canceled {
		return nil, nil, session.ErrLocksLost
	}
	ctx, token := s.w.Pipeline.Keep(ctx)
	return ctx, token, nil
}

// cut truncates the file at the layer's cut, or returns whole if the layer's one write will do
// that. It ignores the cached size, because other clients may have written since.
func (s *sender) cut() (whole bool, err error) {
	if s.layer.Cut < 0 {
		return false, nil
	}
	if s.layer.TruncatesByWrite() {
		return true, nil
	}
	size := s.layer.Cut
	return false, s.resize(api.SetAttr{Size: &size}, effect{cuts: true})
}

func (s *sender) setAttr(ctx context.Context, a api.SetAttr) error {
	n, err := s.w.Pipeline.SendAttr(ctx, pipeline.Op{Inode: s.fl.ID}, a)
	if err != nil {
		return err
	}
	s.applyResult(n, 0)
	return nil
}

// resize is setAttr with a size.
func (s *sender) resize(a api.SetAttr, does effect) error {
	return s.sendOnce(does, func(ctx context.Context) error { return s.setAttr(ctx, a) })
}

// extend makes the file at least size bytes long. Other clients may have made it longer.
func (s *sender) extend(size int64) error {
	return s.request(func(ctx context.Context) error {
		n, err := s.w.punch(ctx, s.fl.ID, size, 0, true)
		if s.grown = err == nil; s.grown {
			s.applyResult(n, 0)
		}
		return err
	})
}

// withSlot calls send once the client has fewer than maxSending requests in flight.
func (s *sender) withSlot(send func() error) error {
	select {
	case s.w.sending <- struct{}{}:
	case <-s.w.Ops.Context.Done():
		return op.ErrStopped
	}
	defer func() { <-s.w.sending }()
	err := send()
	if now := time.Now(); err == nil {
		s.w.sentAt.Store(&now)
	}
	return err
}

// writeAppends sends appended extents in order.
func (s *sender) writeAppends(extents []int) error {
	for _, i := range extents {
		if err := s.write(i, api.WriteOptions{}, false); err != nil {
			return err
		}
	}
	return nil
}

// write sends one extent. alone says that it is the layer's only request. Only then can If-Match
// prove that no other client wrote, without waiting for events.
func (s *sender) write(i int, o api.WriteOptions, alone bool) error {
	return s.withSlot(func() error { return s.writeNow(i, o, alone) })
}

func (s *sender) writeNow(i int, o api.WriteOptions, alone bool) error {
	e := s.layer.Extents[i]
	// A truncating write has a known offset: the old end of the file.
	o.Append = e.Appended && !o.Truncate
	from := uint64(0)
	if alone {
		from = s.expectPages(&o.Cond)
	}
	n, at, sent, err := s.put(i, o, &from)
	if err == nil {
		s.sent[i] = true
	} else if !o.Append || sent == 0 {
		return err
	}
	s.applyResult(n, from)
	if at != e.Off {
		s.noteMoved(e.Off)
	}
	return err
}

// expectPages makes a write conditional on the version of the kernel's pages, and returns that. It
// returns 0 if they are not of base's version.
func (s *sender) expectPages(cond *api.Conditions) uint64 {
	if s.base.Version == 0 || s.w.Inodes.PageVersion(s.fl.ID) != s.base.Version {
		return 0
	}
	cond.IfMatch = []string{s.base.ETag()}
	return s.base.Version
}

// put sends extent i, in parts if it is too large; the last part carries the options. n is the
// inode after the last successful part, and sent counts the bytes up to there. at is -1 if appended
// parts did not land where expected. from is cleared if the condition in o fails.
func (s *sender) put(i int, o api.WriteOptions, from *uint64) (n *object.Inode, at int64, sent int, err error) {
	e := s.layer.Extents[i]
	at = e.Off
	sent, err = s.w.sendInParts(e, func(part dirty.Extent, last bool) (repeatable bool, err error) {
		po := o
		if !last {
			// The mode may clear setuid.
			po = api.WriteOptions{Append: o.Append, Cond: o.Cond, Attr: api.SetAttr{Mode: o.Attr.Mode}}
		}
		after, partAt, unanswered, err := s.putPart(i, part, po)
		if *from != 0 && s.pending == nil && object.IsKind(err, object.KindPrecondition) {
			// Another client wrote too; the last writer wins.
			*from, o.Cond.IfMatch, po.Cond.IfMatch = 0, nil, nil
			again := false
			after, partAt, again, err = s.putPart(i, part, po)
			unanswered = unanswered || again
		}
		if err == nil {
			n = after
		}
		if err == nil && partAt != part.Off {
			at = -1
		}
		if err == nil && !last && *from != 0 {
			o.Cond.IfMatch = []string{n.ETag()}
		}
		// A layer that must apply atomically is retried through a draft instead; see run.
		return !unanswered && s.pending == nil && !s.oneRequest(), err
	})
	return n, at, sent, err
}

// oneRequest reports whether the layer is sent as one request, and so needs no draft.
func (s *sender) oneRequest() bool {
	return !s.split && s.layer.OffsetsKnown() && s.layer.SingleRequest()
}

// putPart sends a part of extent i. A truncating write is the layer's last request. unanswered means
// that some attempt got no response, whatever the last one returned.
func (s *sender) putPart(i int, e dirty.Extent, o api.WriteOptions) (n *object.Inode, at int64, unanswered bool, err error) {
	send := func(ctx context.Context) (err error) {
		n, at, err = s.w.Pipeline.Write(ctx, s.fl.ID, e.Off, e.Data, o)
		return err
	}
	if o.Truncate {
		err = s.sendOnce(effect{completes: true}, send)
		return n, at, false, err
	}
	if o.Append {
		err = s.sendOnce(effect{extent: i, part: dirty.Span{From: e.Off, To: e.End()}}, send)
		return n, at, false, err
	}
	unanswered, err = s.sendRecorded(effect{completes: s.finishing && e.End() == s.layer.Extents[i].End()}, send)
	return n, at, unanswered, err
}

// applyResult records the inode returned by one of the sender's requests. from is the previous
// version if that is certain, and otherwise 0.
func (s *sender) applyResult(n *object.Inode, from uint64) {
	if !s.discarding.Swap(false) { // or n shows the latest change, by any client
		s.w.Events.NoteWritten(n, from)
	}
	// Otherwise a remote change in between would go unnoticed.
	if from != 0 && from == s.baseVersion() || s.w.Cache.StreamOpen.Load() {
		s.w.Inodes.NoteFlush(n, s.layer.Ctime)
	}
	s.fl.mu.Lock()
	before := s.fl.base.Version
	if n.Blocks < s.fl.base.Blocks || n.Version != before && s.fl.draft != nil && s.fl.overwrites() {
		s.w.Space.NoteFreed()
	}
	s.fl.update(n)
	s.fl.flushingSeen = max(s.fl.flushingSeen, n.Change) // the condition has held until then
	s.fl.draft = nil                                     // while a draft exists, only its publication modifies the file
	if s.base.Change <= n.Change {
		s.base = n
	}
	s.fl.mu.Unlock()
}

// baseVersion returns the version of base, which parallel requests update.
func (s *sender) baseVersion() uint64 {
	s.fl.mu.Lock()
	defer s.fl.mu.Unlock()
	return s.base.Version
}

// sendInParts sends an extent in as many requests as the body limit requires, in order. A proxy or
// node may have a limit below dirty.PieceSize: after a 413 the parts are halved, and the first size
// that passes becomes the client's limit. It returns the bytes sent.
//
// send reports whether a failed part may be retried in smaller parts.
func (w *Writer) sendInParts(e dirty.Extent, send func(part dirty.Extent, last bool) (repeatable bool, err error)) (sent int, err error) {
	for limit, lowered := int(w.bodyLimit.Load()), false; ; {
		end := e.PartEnd(sent, limit)
		size := end - sent
		repeatable, err := send(dirty.Extent{Off: e.Off + int64(sent), Data: e.Data[sent:end], Appended: e.Appended}, end == len(e.Data))
		switch {
		case repeatable && object.IsKind(err, object.KindTooLarge) && size > dirty.MinRequest:
			limit, lowered = 1<<(bits.Len(uint(size-1))-1), true // the next power of two below
			continue
		case err != nil:
			return sent, err
		}
		if old := w.bodyLimit.Load(); lowered && int64(limit) < old && w.bodyLimit.CompareAndSwap(old, int64(limit)) {
			w.Log.Warn("a proxy or node rejects large requests, so writes are split and slower; raise its limit to 4 MiB and remount", "bytes", limit)
		}
		if sent = end; sent == len(e.Data) {
			return sent, nil
		}
	}
}
