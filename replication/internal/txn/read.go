package txn

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// InView runs fn on a linearizable view of a partition.
func (co *Coordinator) InView(ctx context.Context, id object.PartitionID, fn func(v *namespace.View) error) error {
	simhook.Stall(ctx, simhook.StallBetweenReads, 100*time.Millisecond)
	v, err := co.View(ctx, id)
	if err != nil {
		return err
	}
	defer v.Close()
	return fn(v)
}

// View opens a linearizable view of a partition, local or remote. Close it before ctx ends.
func (co *Coordinator) View(ctx context.Context, id object.PartitionID) (*namespace.View, error) {
	co.beforeRead(ctx)
	limit := &lazyTimeout{Context: ctx, after: co.Timeout()}
	v, err := co.Access.View(limit, id)
	if err != nil {
		limit.stop()
		return nil, err
	}
	progress.Note(ctx)
	v.OnClose(limit.stop) // a remote view uses the context until it is closed
	return v, nil
}

// ScanView is View for a reader that may take any time. Opening has a deadline and so has each
// remote read, but not their sum. Such readers act on what they do not find, so the view is never
// one of a damaged store.
func (co *Coordinator) ScanView(ctx context.Context, id object.PartitionID) (*namespace.View, error) {
	ctx, cancel := context.WithCancel(access.RequireIntact(ctx))
	opening := time.AfterFunc(co.Timeout(), cancel)
	v, err := co.Access.View(ctx, id)
	if err == nil {
		v.OnClose(cancel)
		_, err = v.Epoch() // a remote view looks for a replica with its first read
	}
	if !opening.Stop() {
		err = object.Errorf(object.KindUnavailable, "partition %d could not be reached in time: try again", id)
	}
	if err != nil {
		if cancel(); v != nil {
			v.Close()
		}
		return nil, err
	}
	return v, nil
}

// InLocalView calls read with the replica's own state, which may be stale.
func InLocalView(ctx context.Context, r *Replica, read func(*namespace.View) error) error {
	if err := cmp.Or(ctx.Err(), r.Machine.CheckIntact(ctx)); err != nil {
		return err
	}
	v, err := r.Machine.Local()
	if err != nil {
		return err
	}
	defer v.Close()
	progress.Note(ctx)
	return read(v)
}

// CurrentMachine returns a partition's local state machine, once it has applied everything
// acknowledged before the call. It returns nil and no error if the partition must be read from
// another node; use View then.
func (co *Coordinator) CurrentMachine(ctx context.Context, id object.PartitionID) (*namespace.Machine, error) {
	co.beforeRead(ctx)
	limit := &lazyTimeout{Context: ctx, after: co.Timeout()}
	defer limit.stop()
	return co.Access.Here(limit, id)
}

// GetAttr reads an inode's record. It fails with KindStale if the inode was deleted.
func (co *Coordinator) GetAttr(ctx context.Context, ino object.InodeID) (i *object.Inode, err error) {
	err = co.InView(ctx, ino.Partition(), func(v *namespace.View) (err error) {
		i, err = v.Inode(ino)
		return err
	})
	return i, err
}

// IsGone reports whether an inode was deleted or has no links left.
func (co *Coordinator) IsGone(ctx context.Context, ino object.InodeID) (bool, error) {
	rec, err := co.GetAttr(ctx, ino)
	if object.IsKind(err, object.KindStale) {
		return true, nil
	}
	return err == nil && rec.Nlink == 0, err
}

// BetweenReads runs the test hook of that name, if it is set.
func (co *Coordinator) BetweenReads() {
	if f := co.Hooks.BetweenReads.Load(); f != nil {
		(*f)()
	}
}

// lazyTimeout is context.WithTimeout for calls that rarely wait: its timer starts on first use.
type lazyTimeout struct {
	context.Context
	after  time.Duration
	once   sync.Once
	armed  context.Context
	cancel context.CancelFunc
}

func (d *lazyTimeout) arm() context.Context {
	d.once.Do(func() { d.armed, d.cancel = context.WithTimeout(d.Context, d.after) })
	return d.armed
}

func (d *lazyTimeout) Deadline() (time.Time, bool) { return d.arm().Deadline() }

func (d *lazyTimeout) Done() <-chan struct{} { return d.arm().Done() }

func (d *lazyTimeout) Err() error { return d.arm().Err() }

// stop releases the timer, if one was started.
func (d *lazyTimeout) stop() {
	d.once.Do(func() { d.armed = d.Context })
	if d.cancel != nil {
		d.cancel()
	}
}

func (co *Coordinator) beforeRead(ctx context.Context) {
	if f := co.Hooks.BeforeRead.Load(); f != nil {
		(*f)(ctx)
	}
}
