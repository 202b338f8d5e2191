package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Change changes the content or the attributes of an inode in place, by one of its operations. A mount
// has saved the version and named the key for events when it opened the file.
type Change struct {
	Inode    object.InodeID
	Splice   *namespace.Splice
	SetAttr  *namespace.SetAttr
	SetXattr *namespace.SetXattr
}

func (p *Pipeline) commitInPlace(ctx context.Context, mut coord.Mutation, s *Step) (*namespace.Result, error) {
	mut, done, err := p.spend(ctx, mut, s)
	if err != nil {
		return nil, err
	}
	defer done()
	c, id := s.Change, s.Change.Inode.Partition()
	if c.SetAttr != nil {
		ctx = p.Coord.InSplit(ctx, c.Inode)
	}
	if sp := c.Splice; sp != nil && sp.Existing {
		if owners := content.ForeignOwners(sp.Extents, id); len(owners) > 0 { // it takes references to their chunks
			return p.Coord.Transact(ctx, mut, coord.Transaction{
				Operations: content.RefOperations(sp.Extents, owners, false), Decider: id, FinishLazily: true,
				Decide: func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Splice: sp} },
			})
		}
	}
	cmd := &namespace.Command{Splice: c.Splice, SetAttr: c.SetAttr, SetXattr: c.SetXattr}
	if s.Key != nil {
		return p.commitUnderKey(ctx, mut, s.Key, c.Inode, cmd)
	}
	return p.Coord.Commit(ctx, mut, id, cmd)
}

// commitUnderKey applies a change if a key still names the file, with its version and its event. The same
// entry checks the name if it can; otherwise the name is under an intent lock during the change. See
// ../tree/DESIGN.md, "Operations by key".
func (p *Pipeline) commitUnderKey(
	ctx context.Context, mut coord.Mutation, at *coord.ObjectKey, ino object.InodeID, cmd *namespace.Command,
) (*namespace.Result, error) {
	l, err := p.Paths.LocateForChange(ctx, at.Bucket, at.Key)
	if err != nil {
		return nil, err
	}
	if !l.Found() {
		if err := p.Paths.Recheck(ctx, &l); err != nil {
			return nil, err
		}
		return nil, types.ErrNoObject()
	}
	name := &namespace.Named{Dir: l.Dir, Name: l.Name, Inode: ino}
	if l.IsDir {
		name.Name += "/"
	}
	if createsVersion(cmd) && !l.IsDir {
		if err := p.Notices.Watch(ctx, ino, l.Dir, l.Name); err != nil {
			return nil, err
		}
	}
	var verify func(context.Context, namespace.TxID) error
	if p.Cluster.Versioning(l.Bucket) != nil && createsVersion(cmd) && !l.IsDir {
		if verify, err = p.saveVersion(ctx, &l, ino, cmd); err != nil {
			return nil, p.Paths.ConfirmRefusal(ctx, &l, err)
		}
	}
	if verify == nil && l.Dir.Partition() == ino.Partition() {
		cmd.Named = name
		return p.Coord.Commit(ctx, mut.Via(l.Via), ino.Partition(), cmd)
	}
	return p.Coord.Transact(ctx, mut, coord.Transaction{
		Operations:   []coord.Operation{{Partition: l.Dir.Partition(), Do: namespace.Half{Stay: name}}},
		Decider:      ino.Partition(),
		Via:          l.Via,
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

// saveVersion saves the file at l as a noncurrent version before cmd changes it in place. Call
// verify under the intent lock on the name, which blocks other writers by key. It returns
// coord.ErrAgain if the file changed after it was saved.
func (p *Pipeline) saveVersion(
	ctx context.Context, l *paths.Location, ino object.InodeID, cmd *namespace.Command,
) (verify func(context.Context, namespace.TxID) error, err error) {
	saved, _, err := p.Paths.InodeAt(ctx, l)
	if err != nil || saved == nil || saved.ID != ino {
		return nil, err // the commit reports what happened to the file
	}
	if !cluster.SavesVersion(p.Cluster.Versioning(l.Bucket), saved) {
		return nil, nil
	}
	if cmd.Splice != nil {
		if err := cmd.Splice.Cond.Check(saved); err != nil {
			return nil, err
		}
	}
	done, err := p.Versions.ChargeCopy(ctx, l, saved)
	if err != nil {
		return nil, err
	}
	defer done()
	if _, err := p.Attempt(ctx, coord.Mutation{}, Step{Revise: &Revise{Inode: ino, Version: saved.Version}, Location: l}); err != nil {
		return nil, err
	}
	return func(ctx context.Context, _ namespace.TxID) error {
		current, err := p.Coord.GetAttr(ctx, ino)
		if err == nil && versions.Changed(saved, current) {
			return versions.ErrChanged()
		}
		return types.IgnoreStale(err)
	}, nil
}
