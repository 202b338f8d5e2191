package files

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// inPlace applies a command that changes a file in place. With mut.UnderKey, the key must still
// name the file at commit. The same log entry checks that if it can; otherwise the name is under an
// intent lock during the change. See ../DESIGN.md, "Operations by key".
func (svc *Service) inPlace(
	ctx context.Context, mut coord.Mutation, ino object.InodeID, cmd *namespace.Command,
) (*namespace.Result, error) {
	at := mut.UnderKey
	if at == nil {
		return svc.Coord.Commit(ctx, mut, ino.Partition(), cmd)
	}
	p, err := svc.Paths.LocateForChange(ctx, at.Bucket, at.Key)
	if err != nil {
		return nil, err
	}
	if !p.Found() {
		if err := svc.Paths.Recheck(ctx, &p); err != nil {
			return nil, err
		}
		return nil, types.ErrNoObject()
	}
	name := &namespace.Named{Dir: p.Dir, Name: p.Name, Inode: ino}
	if p.IsDir {
		name.Name += "/"
	}
	if createsVersion(cmd) && !p.IsDir {
		if err := svc.Notices.Watch(ctx, ino, p.Dir, p.Name); err != nil {
			return nil, err
		}
	}
	var verify func(context.Context, namespace.TxID) error
	if svc.Cluster.Versioning(p.Bucket) != nil && createsVersion(cmd) && !p.IsDir {
		if verify, err = svc.saveVersion(ctx, &p, ino, cmd); err != nil {
			return nil, svc.Paths.ConfirmRefusal(ctx, &p, err)
		}
	}
	if verify == nil && p.Dir.Partition() == ino.Partition() {
		cmd.Named = name
		return svc.Coord.Commit(ctx, mut.Via(p.Via), ino.Partition(), cmd)
	}
	return svc.Coord.Transact(ctx, mut, coord.Transaction{
		Operations:   []coord.Operation{{Partition: p.Dir.Partition(), Do: namespace.Half{Stay: name}}},
		Decider:      ino.Partition(),
		Via:          p.Via,
		BeforeDecide: verify,
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{Splice: cmd.Splice, SetAttr: cmd.SetAttr, SetXattr: cmd.SetXattr}
		},
	})
}

// createsVersion reports whether a command changes content, content type or metadata. Mode, owner,
// times and extended attributes, including S3 tags, are not versioned.
func createsVersion(cmd *namespace.Command) bool {
	a := cmd.SetAttr
	return cmd.Splice != nil || a != nil && (a.Size != nil || a.ContentType != nil || a.SetMeta)
}

// saveVersion saves the file at p as a noncurrent version before cmd changes it in place. Call
// verify under the intent lock on the name, which blocks other writers by key. It returns
// coord.ErrAgain if the file changed after it was saved.
func (svc *Service) saveVersion(
	ctx context.Context, p *paths.Location, ino object.InodeID, cmd *namespace.Command,
) (verify func(context.Context, namespace.TxID) error, err error) {
	saved, _, err := svc.Paths.InodeAt(ctx, p)
	if err != nil || saved == nil || saved.ID != ino {
		return nil, err // the commit reports what happened to the file
	}
	if !cluster.SavesVersion(svc.Cluster.Versioning(p.Bucket), saved) {
		return nil, nil
	}
	if cmd.Splice != nil {
		if err := cmd.Splice.Cond.Check(saved); err != nil {
			return nil, err
		}
	}
	done, err := svc.Versions.ChargeCopy(ctx, p, saved)
	if err != nil {
		return nil, err
	}
	defer done()
	if err := svc.Versions.SaveCopy(ctx, p, saved, namespace.Cond{Version: saved.Version}); err != nil {
		if object.IsKind(err, object.KindPrecondition) {
			err = versions.ErrChanged()
		}
		return nil, err
	}
	return func(ctx context.Context, _ namespace.TxID) error {
		current, err := svc.Coord.GetAttr(ctx, ino)
		if err == nil && versions.Changed(saved, current) {
			return versions.ErrChanged()
		}
		return types.IgnoreStale(err)
	}, nil
}
