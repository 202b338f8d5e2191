package files

import (
	"context"
	"maps"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// inPlace applies a command that changes a file in place. Where it is one of what a key names, that is
// judged in the same entry, or, for a file that lives in another partition than its name, the name
// is held as it is while the file changes (../DESIGN.md).
func (svc *Service) inPlace(ctx context.Context, mut coord.Mutation, ino object.InodeID, cmd *namespace.Command) (*namespace.Result, error) {
	at := mut.UnderKey
	if at == nil {
		return svc.Coord.Commit(ctx, mut, ino.Partition(), cmd)
	}
	p, err := svc.Paths.Locate(ctx, at.Bucket, at.Key)
	if err != nil {
		return nil, err
	}
	if !p.Found() {
		if err := svc.Paths.CheckEpoch(ctx, &p); err != nil {
			return nil, err
		}
		return nil, types.ErrNoObject()
	}
	name := &namespace.Named{Dir: p.Dir, Name: p.Name, Inode: ino}
	if p.IsDir {
		name.Name += "/"
	}
	if versioned(cmd) && !p.IsDir {
		if err := svc.Notices.Watch(ctx, ino, p.Dir, p.Name); err != nil {
			return nil, err
		}
	}
	var kept func(context.Context) error
	if enabled, _ := svc.Cluster.VersioningOf(p.Bucket); enabled && versioned(cmd) && !p.IsDir {
		if kept, err = svc.keepBefore(ctx, &p, ino, cmd); err != nil {
			return nil, err
		}
	}
	if kept == nil && p.Dir.Partition() == ino.Partition() {
		cmd.Epoch, cmd.Named = p.Epoch, name
		return svc.Coord.Commit(ctx, mut, ino.Partition(), cmd)
	}
	return svc.Coord.Transact(ctx, mut, coord.Transaction{
		Operations:   []coord.Operation{{Partition: p.Dir.Partition(), Do: namespace.Half{Stay: name}}},
		Decider:      ino.Partition(),
		Epoch:        p.Epoch,
		BeforeDecide: kept,
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{Splice: cmd.Splice, SetAttr: cmd.SetAttr, SetXattr: cmd.SetXattr}
		},
	})
}

// versioned reports whether a command changes what a version is made of: the content, its type, or metadata. Mode, owner, times
// and extended attributes, S3's tags among them, are the file's.
func versioned(cmd *namespace.Command) bool {
	a := cmd.SetAttr
	return cmd.Splice != nil || a != nil && (a.Size != nil || a.ContentType != nil || a.SetMeta)
}

// keepBefore keeps what a key leads to as a version, for a command that is about to change it in place. Call still while the name is
// held: everybody who comes by the key waits then, and who came between, and is not kept yet, makes this begin anew.
func (svc *Service) keepBefore(ctx context.Context, p *paths.Location, ino object.InodeID, cmd *namespace.Command) (still func(context.Context) error, err error) {
	was, _, err := svc.Paths.InodeAt(ctx, p)
	if err != nil || was == nil || was.ID != ino {
		return nil, err // the entry says what became of it
	}
	if cmd.Splice != nil {
		if err := cmd.Splice.Cond.Check(was); err != nil {
			return nil, err
		}
	}
	done, err := svc.Versions.ChargeCopy(ctx, p, was)
	if err != nil {
		return nil, err
	}
	defer done()
	changed := coord.Again(object.Errorf(object.KindConflict, "the object is changed all the time: try again"))
	if err := svc.Versions.KeepCopy(ctx, p, was, namespace.Cond{Version: was.Version}); err != nil {
		if object.IsKind(err, object.KindPrecondition) {
			err = changed
		}
		return nil, err
	}
	return func(ctx context.Context) error {
		now, err := svc.Coord.GetAttr(ctx, ino)
		if err == nil && (now.Version != was.Version || now.ContentType != was.ContentType || !maps.Equal(now.Meta, was.Meta)) {
			return changed
		}
		return types.IgnoreStale(err)
	}, nil
}
