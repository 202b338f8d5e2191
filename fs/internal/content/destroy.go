package content

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A user destroys no data while some of that user's is overdue, or lost and unreported. See "Behind a loss" in
// fs/DESIGN.md.

// releaseGrace is how long the frontend may take to release a file after its last close has returned.
const releaseGrace = 100 * time.Millisecond

// NoteOpen records who has opened the handle, and by which names, which may be unknown.
func (h *Handle) NoteOpen(user op.User, names ...object.Spot) {
	h.File.mu.Lock()
	defer h.File.mu.Unlock()
	h.user = user
	if len(names) > 0 {
		h.File.openedAt = names[len(names)-1]
	}
	h.save()
}

// noteUser records that the file's unsent changes are about to include a user's. The caller holds fl.mu.
func (fl *File) noteUser(user op.User) {
	if !slices.Contains(fl.users, user) {
		fl.users = append(fl.users, user)
	}
}

// soleUser returns the user of all unsent changes, or else the unknown one. The caller holds fl.mu.
func (fl *File) soleUser() op.User {
	if len(fl.users) != 1 {
		return 0
	}
	return fl.users[0]
}

// MayRefuseDestruction reports whether any data is overdue, or lost and unreported.
func (w *Writer) MayRefuseDestruction() bool {
	return w.Files.overdue.nonempty.Load() || w.Pipeline.Losses.AnyUnreported()
}

// AwaitStored must precede the pipeline's check of a change that destroys data. It returns once the overdue
// data of its user is stored or dropped, and fails if the cluster is away or refuses that.
func (w *Writer) AwaitStored(ctx context.Context, d queue.Destroyer) error {
	return w.awaitStored(ctx, d, nil)
}

// awaitStored is AwaitStored for the data that became overdue before a delay, which may be nil.
func (w *Writer) awaitStored(ctx context.Context, d queue.Destroyer, before *delay) error {
	for fl, overdue := range w.Files.overdue.all() {
		if fl.ID == d.File || before != nil && overdue.order >= before.order {
			continue
		}
		if err := w.awaitFile(ctx, fl, overdue, d.User); err != nil && overdue.ended.Err() == nil {
			return queue.NotSent(err)
		}
	}
	return nil
}

// awaitFile is awaitStored for one file. Its error is void if the delay has ended.
func (w *Writer) awaitFile(ctx context.Context, fl *File, overdue *delay, user op.User) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(overdue.ended, stop)()
	for flushed := false; ; flushed = true {
		fl.mu.Lock()
		refusal, isKnown := fl.refusal, fl.reported == byFsync
		binds := fl.overdue == overdue && (len(fl.users) == 0 || slices.ContainsFunc(fl.users, user.MayBe))
		fl.mu.Unlock()
		switch {
		case !binds, refusal != nil && isKnown:
			return nil
		case cluster.IsNoSpace(refusal):
			return fl.awaitDrop(ctx)
		case refusal != nil && flushed:
			return queue.ErrAfterRefusal
		}
		if err := w.flush(ctx, fl); cluster.LacksVerdict(err) || ctx.Err() != nil {
			return cmp.Or(err, context.Cause(ctx))
		}
	}
}

// awaitDrop returns if the file's changes go on waiting for free space, which the caller's change may make. If
// the close that has failed was the last, they are about to be dropped, and it waits for ctx to end.
func (fl *File) awaitDrop(ctx context.Context) error {
	fl.mu.Lock()
	grace := releaseGrace - time.Since(fl.syncFailedAt)
	if fl.unclosed > 0 {
		grace = 0
	}
	fl.mu.Unlock()
	if grace > 0 {
		if err := wait.Sleep(ctx, grace); err != nil {
			return err
		}
	}
	fl.mu.Lock()
	staysOpen := slices.ContainsFunc(fl.handles, func(h *Handle) bool { return !h.releasing })
	fl.mu.Unlock()
	if staysOpen {
		return nil
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// awaitSuccess returns once a change through a handle may destroy data of its file.
func (w *Writer) awaitSuccess(caller context.Context, fl *File) error {
	ctx, done := w.Ops.Begin(caller)
	defer done()
	return w.awaitSuccessOf(ctx, fl, op.UserOf(ctx))
}

// awaitSuccessOf is awaitSuccess for an operation and a user.
func (w *Writer) awaitSuccessOf(ctx context.Context, fl *File, user op.User) error {
	fl.mu.Lock()
	overdue := fl.overdue // two files never wait for each other
	fl.mu.Unlock()
	if err := w.awaitStored(ctx, queue.Destroyer{User: user, File: fl.ID}, overdue); err != nil {
		return err
	}
	return w.Pipeline.AwaitSuccess(ctx, queue.Destroyer{User: user})
}

// checkOverwrite fails a write at an offset whose flush would be refused behind a loss. Programs learn of it
// more surely than from close. The caller holds fl.mu.
func (w *Writer) checkOverwrite(fl *File, off int64, user op.User) error {
	if losses := &w.Pipeline.Losses; !losses.AnyUnreported() || fl.replacing || losses.Allows(queue.Destroyer{User: user}) {
		return nil
	}
	if _, cut := fl.unpublished(); off >= min(cut, fl.base.Size) {
		return nil
	}
	return queue.ErrAfterRefusal
}

// NoteRemoved follows the removal of a file's name by a program. That counts as the report of what the file has
// lost, and if it was the last name, of what it may yet lose.
func (w *Writer) NoteRemoved(n *object.Inode) {
	if fl := w.Files.Get(n.ID); fl != nil && n.Names() <= 1 {
		fl.mu.Lock()
		fl.removed = true
		fl.endOverdue()
		fl.mu.Unlock()
	}
	w.Pipeline.Losses.ReportReplaced(n.ID)
}

// lookBeforeDrop finds out whether a file still has a name. This client's own removal does not say so.
func (w *Writer) lookBeforeDrop(fl *File) {
	ctx, done := w.Ops.Background()
	defer done()
	if n, err := w.Pipeline.GetAttr(ctx, fl.ID); err == nil {
		fl.Update(n)
	}
}

// noteDropped records the loss of accepted content, unless an fsync has failed for it, or only descriptors could
// reach it, which fail. It reports whether that loss is new. The caller holds fl.mu.
func (fl *File) noteDropped(cause error) bool {
	byOthers := object.IsKind(cause, object.KindOvertaken) || cluster.IsGone(cause)
	unreported := fl.reported != byFsync && !fl.removed && (fl.base.Nlink > 0 || byOthers)
	at := object.Spot{Dir: fl.openedAt.Dir}
	if cluster.IsGone(cause) || byOthers && fl.base.Names() == 0 { // no program can open it for an fsync
		at = fl.openedAt
	}
	if onDrop := fl.table.OnDrop; onDrop != nil {
		onDrop(fl.ID, at, cause, unreported)
	}
	if !unreported {
		return false
	}
	if len(fl.users) == 0 {
		fl.noteOpeners()
	}
	return fl.table.losses.AddDropped(fl.ID, at, fl.users, cause)
}

// noteOpeners is noteUser for a change whose caller is unknown.
func (fl *File) noteOpeners() {
	for _, h := range fl.handles {
		if h.Writable {
			fl.noteUser(h.user)
		}
	}
}
