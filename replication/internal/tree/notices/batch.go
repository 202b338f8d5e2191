package notices

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// AddToSteps gives the steps of a batch the events that their calls would have by themselves.
func (nt *Notifier) AddToSteps(ctx context.Context, steps []namespace.Step) {
	if !nt.Cluster.HasWebhooks() {
		return
	}
	dirs := nt.Paths.NewBatchLocator(func(dir object.InodeID, name string) (*paths.Location, error) {
		return nt.LocateChange(ctx, dir, name), nil
	})
	for i := range steps {
		steps[i].Notices = nil
		if notices := nt.forStep(dirs, &steps[i]).Notices; len(notices) > 0 {
			steps[i].Notices = &notices
		}
	}
}

func (nt *Notifier) forStep(dirs *paths.BatchLocator, step *namespace.Step) (events coord.Mutation) {
	locate := func(dir object.InodeID, name string) *paths.Location {
		p, _ := dirs.Locate(dir, name) // LocateChange does not fail
		return p
	}
	removal := func(dir object.InodeID, name string, t object.FileType) {
		if p := locate(dir, name); p != nil {
			events = nt.ForLocation(events, p, t, nt.removalEvent(p.Bucket, keyOf(p, t)), namespace.Object{})
		}
	}
	switch put, move := step.Put, step.Move; {
	case put != nil && put.Node.IsDir():
		p := locate(put.Dir, put.Name)
		if dirs.AddDir(put.Delegated.ID, p); p != nil {
			events = nt.ForLocation(events, p, object.TypeDirectory, EventPut, namespace.Object{})
		}
	case put != nil: // the event is debounced, because the file may still be open
		if p := locate(put.Dir, put.Name); p != nil {
			put.Node.At = nt.WatchedName(p)
		}
	case move != nil:
		if p := locate(move.NewDir, move.NewName); p != nil {
			events = nt.ForLocation(events, p, object.TypeRegular, EventCopy, namespace.Object{})
			if at := nt.WatchedName(p); at != nil {
				events = events.WithNotice(namespace.Notice{At: at}) // the step fills in the inode
			}
		}
		removal(move.Dir, move.Name, object.TypeRegular)
	case step.Unlink != nil:
		removal(step.Unlink.Dir, step.Unlink.Name, object.TypeRegular)
	case step.Rmdir != nil:
		removal(step.Rmdir.Dir, step.Rmdir.Name, object.TypeDirectory)
	}
	return events
}
