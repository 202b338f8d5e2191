package backup

import (
	"context"
	"errors"
	"io"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// errNotRestored stops a comparison at the first difference.
var errNotRestored = errors.New("the bucket differs from the snapshot")

// confirm succeeds if a bucket with names in it is one that a finished restore of the snapshot has
// filled. It compares every name, so a bucket that has lost a file since is refused like any other. It
// changes nothing but what Options.Public asks for.
func (t *restoring) confirm(ctx context.Context, in *selection) error {
	b, err := t.client.Bucket(ctx, t.bucket)
	if err != nil {
		return err
	}
	if was := t.head.Bucket; b.Root == was.Root && b.Created.Equal(was.Created) {
		return t.errOccupied() // it is the original
	}
	var root *object.Inode
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(max(1, t.o.Jobs))
	for gctx.Err() == nil {
		e, readErr := t.next(in)
		if readErr != nil {
			if readErr != io.EOF {
				err = readErr
			}
			break
		}
		t.report.Entries++
		if e.Missing != "" {
			t.note(e.label(), "it is not in the backup: "+e.Missing)
		} else if (t.history || t.exact && e.Encrypted) && e.Link == "" && (e.Marker || !e.Node.IsDir()) {
			var have *api.HistoryEntry
			if have, err = t.presentAs(gctx, e); err == nil && (have == nil || !t.isRestored(e, have) || !isLockedAs(have, e)) {
				err = errNotRestored
			}
			if err != nil {
				break
			}
			if !e.Marker {
				t.made(e, have.Node.ID)
			}
		} else if e.Path != "" {
			g.Go(func() error { return t.compare(gctx, e) })
		} else {
			root = e.Node.Inode
		}
	}
	if err = errors.Join(err, g.Wait(), ctx.Err()); errors.Is(err, errNotRestored) {
		return t.errOccupied()
	}
	if err == nil && root != nil {
		err = t.confirmSettings(ctx, b, root)
	}
	if err == nil {
		err = t.publishFound(ctx)
	}
	t.report.AlreadyRestored = err == nil
	return err
}

// compare returns errNotRestored unless the bucket has an entry as a restore makes it.
func (t *restoring) compare(ctx context.Context, e *Entry) error {
	want := e.Node.Inode
	if e.Link == "" && want.IsDir() && want.Implicit {
		return nil // it exists through what is in it
	}
	have, err := t.client.Attributes(ctx, t.bucket, string(e.Path))
	switch {
	case object.IsKind(err, object.KindNotFound):
		return errNotRestored
	case err != nil:
		return err
	case e.Link != "":
		first, err := t.client.Attributes(ctx, t.bucket, string(e.Link))
		if object.IsKind(err, object.KindNotFound) || err == nil && first.ID != have.ID {
			return errNotRestored
		}
		return err
	case have.Type != want.Type, !want.IsDir() && !sameFile(have, want):
		return errNotRestored
	}
	t.made(e, have.ID)
	return nil
}

func (t *restoring) errOccupied() error {
	return object.Errorf(object.KindBucketExists, "bucket %s exists and is not empty, and a restore never overwrites", t.bucket)
}
