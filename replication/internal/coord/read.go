package coord

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// IsGone reports whether an inode is gone for good, or has no name any more.
func (co *Coordinator) IsGone(ctx context.Context, ino object.InodeID) (bool, error) {
	rec, err := co.GetAttr(ctx, ino)
	if object.IsKind(err, object.KindStale) {
		return true, nil
	}
	return err == nil && rec.Nlink == 0, err
}

// GetAttr is the record of an inode; KindStale when it is gone.
func (co *Coordinator) GetAttr(ctx context.Context, ino object.InodeID) (i *object.Inode, err error) {
	err = co.InView(ctx, ino.Partition(), func(v *namespace.View) (err error) {
		i, err = v.Inode(ino)
		return err
	})
	return i, err
}

// BetweenReads is where a test does something between two looks at an object.
func (co *Coordinator) BetweenReads() {
	if f := co.Hooks.BetweenReads.Load(); f != nil {
		(*f)()
	}
}

// CurrentMachine is a partition's machine on this node once it has everything that was
// acknowledged before the call. It is nil, without an error, where the partition is to be
// read elsewhere: look into a view.
func (co *Coordinator) CurrentMachine(ctx context.Context, id object.PartitionID) (*namespace.Machine, error) {
	limit := &deadline{Context: ctx, after: co.Timeout()}
	defer limit.end()
	return co.Access.Here(limit, id)
}

// deadline is context.WithTimeout for a wait that hardly ever happens: there is
// no timer before somebody asks for it.
type deadline struct {
	context.Context
	after  time.Duration
	once   sync.Once
	armed  context.Context
	cancel context.CancelFunc
}

func (d *deadline) arm() context.Context {
	d.once.Do(func() { d.armed, d.cancel = context.WithTimeout(d.Context, d.after) })
	return d.armed
}

func (d *deadline) Deadline() (time.Time, bool) { return d.arm().Deadline() }

func (d *deadline) Done() <-chan struct{} { return d.arm().Done() }

func (d *deadline) Err() error { return d.arm().Err() }

// end frees what arm made.
func (d *deadline) end() {
	d.once.Do(func() { d.armed = d.Context })
	if d.cancel != nil {
		d.cancel()
	}
}

// View opens a linearizable view of a partition, wherever it is. Close it before
// ctx ends, if that has an end.
func (co *Coordinator) View(ctx context.Context, id object.PartitionID) (*namespace.View, error) {
	limit := &deadline{Context: ctx, after: co.Timeout()}
	v, err := co.Access.View(limit, id)
	if err != nil {
		limit.end()
		return nil, err
	}
	v.OnClose(limit.end) // a view of another node reads until then
	return v, nil
}

// InView runs fn on a linearizable view of a partition.
func (co *Coordinator) InView(ctx context.Context, id object.PartitionID, fn func(v *namespace.View) error) error {
	v, err := co.View(ctx, id)
	if err != nil {
		return err
	}
	defer v.Close()
	return fn(v)
}
