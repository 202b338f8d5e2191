// Package rename moves and exchanges names. Only the moves of directories between buckets are
// serialized, by a record in the control group.
package rename

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Service uses.
type Deps struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Paths      *paths.Resolver
	Dentries   *dentries.Editor
	Pipeline   *pipeline.Pipeline
	Log        *slog.Logger
}

// Service is safe for concurrent use.
type Service struct {
	Deps
	turns turns
	local atomic.Bool // namespace.DirRename.Local was seen
}

// New returns a service with no rename in progress.
func New(d Deps) *Service { return &Service{Deps: d, turns: turns{slot: make(chan struct{}, 1)}} }

// Request is one rename with both ends resolved.
type Request struct {
	Dir, NewDir   object.InodeID
	Name, NewName string
	flags         types.RenameFlags
	Mount         bool
	logged        object.InodeID // the file that a step of a mount's log renames, or 0
	Via           txn.Resolution
	Ancestors     *namespace.Cascade // the ancestors of Dir
	from, to      *paths.Location    // of a rename by key
	tenure        *tenure            // of a rename by key
	Replaces      *object.InodeID    // the inode that the destination must name (0: none); nil: any
	unused        namespace.Unused   // the condition for a free destination
	whiteout      *object.Inode      // the inode to create at the old name, if any
	// source and target are the fragments of Dir and NewDir that have the names.
	source, target object.InodeID
	sourceNotices  *[]namespace.Notice // of an exchange, for the partition of source
}

func (svc *Service) route(rn *Request) {
	rn.source, rn.target = svc.Coord.FragmentOf(rn.Dir, rn.Name), svc.Coord.FragmentOf(rn.NewDir, rn.NewName)
}

// isApartFrom reports whether the old name is in another partition than its inode.
func (rn *Request) isApartFrom(e *namespace.Entry) bool {
	return e.Inode.Partition() != rn.source.Partition()
}

// Rename moves a name atomically, as renameat2 does. A file may replace a file, and a directory an
// empty directory.
func (svc *Service) Rename(
	ctx context.Context, mut txn.Mutation, dir object.InodeID, name string, newDir object.InodeID, newName string,
	f types.RenameFlags,
) error {
	if err := paths.CheckName(newName); err != nil {
		return err
	}
	if dir == object.RootInode || newDir == object.RootInode {
		return object.Errorf(object.KindCrossDevice, "a bucket cannot be renamed: copy it")
	}
	if f.Whiteout && f.Exchange {
		return object.Errorf(object.KindInvalid, "an exchange cannot leave a whiteout")
	}
	return svc.renameOnce(ctx, mut, Request{Dir: dir, Name: name, NewDir: newDir, NewName: newName, flags: f, Mount: true})
}

// RenameLogged is Rename for a step of a mount's log, whose names are valid. The old one must lead to its file,
// and the new one to over, or be unused if that is 0.
func (svc *Service) RenameLogged(ctx context.Context, mut txn.Mutation, from namespace.Named, to object.Spot, over object.InodeID) error {
	return svc.renameOnce(ctx, mut, Request{Dir: from.Dir, Name: from.Name, NewDir: to.Dir, NewName: to.Name,
		flags: types.RenameFlags{NoReplace: over == 0}, Mount: true, logged: from.Inode, Replaces: &over})
}

// checkLogged refuses the rename of a mount's log if its names no longer lead where they did.
func (svc *Service) checkLogged(ctx context.Context, rn *Request, file, sub *namespace.Entry) error {
	old, _, err := svc.Paths.Entries(ctx, rn.NewDir, rn.NewName)
	if err == nil && (sub != nil || file.Inode != rn.logged || *rn.Replaces != cmp.Or(old, &namespace.Entry{}).Inode) {
		return object.Errorf(object.KindConflict, "another client has changed the name %q or %q since the call was queued", rn.Name, rn.NewName)
	}
	return err
}

func (svc *Service) renameOnce(ctx context.Context, mut txn.Mutation, rn Request) error {
	_, err := svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
		return svc.renameAny(ctx, mut, rn)
	})
	return err
}

// RenameObject moves an object or, if the keys end in "/", a directory tree. The cost does not
// depend on the size of the tree.
func (svc *Service) RenameObject(
	ctx context.Context, mut txn.Mutation, bucket, key, newBucket, newKey string, f types.RenameFlags,
) error {
	if f.Whiteout {
		return object.Errorf(object.KindNotSupported, "a rename by key cannot leave a whiteout")
	}
	err := errors.Join(paths.CheckPath(key), svc.Paths.CheckDestination(ctx, key, newBucket, newKey, false))
	if err == nil {
		var held tenure
		defer svc.release(&held, true)
		_, err = svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
			return svc.renameKeys(ctx, mut, &held, bucket, key, newBucket, newKey, f)
		})
	}
	return object.WithOp(err, "rename", bucket, key)
}

func (svc *Service) renameKeys(
	ctx context.Context, mut txn.Mutation, held *tenure, bucket, key, newBucket, newKey string, f types.RenameFlags,
) (r *namespace.Result, err error) {
	from, err := svc.Paths.Locate(ctx, bucket, key)
	if err != nil {
		return nil, err
	}
	defer func() {
		if r == nil {
			err = svc.Paths.ConfirmRefusal(ctx, &from, err)
		}
	}()
	if !from.Found() {
		return nil, types.ErrNoObject()
	}
	file, sub, err := svc.Paths.EntriesUnder(ctx, from.Via, from.Dir, from.Name)
	if err != nil {
		return nil, err
	}
	if from.IsDir && sub == nil || !from.IsDir && file == nil {
		return nil, types.ErrNoObject()
	}
	to, err := svc.Paths.LocateForChange(ctx, newBucket, newKey)
	if err != nil {
		return nil, err
	}
	if from.IsDir != to.IsDir {
		return nil, object.Errorf(object.KindInvalid, "both keys must end in \"/\" (directories), or neither (objects)")
	}
	return svc.Dentries.WithParents(ctx, mut, &to, svc.Coord.RandomPartition(), func() (*namespace.Result, error) {
		rn := Request{Dir: from.Parent, Name: from.Name, NewDir: to.Parent, NewName: to.Name, flags: f, Via: from.Via.And(to.Via),
			Ancestors: from.Ancestors, from: &from, to: &to, tenure: held}
		e, rename := file, svc.MoveFile
		if from.IsDir {
			e, rename = sub, svc.renameDir
		}
		r, err := rename(ctx, mut, rn, e)
		if !from.IsDir {
			svc.touchIfRemote(ctx, rn, e, r, err)
		}
		return r, err
	})
}

func (svc *Service) renameAny(ctx context.Context, mut txn.Mutation, rn Request) (*namespace.Result, error) {
	name, file, sub, err := svc.Paths.MountEntry(ctx, rn.Dir, rn.Name)
	if err != nil {
		return nil, err
	}
	target, err := svc.Paths.ResolveAlias(ctx, rn.NewDir, rn.NewName)
	if rn.Name = name; target != nil {
		rn.NewName = target.Name
		// An entry of the other type beside an aliased target is no obstacle.
		rn.Mount = (sub != nil) != (target.Type == object.TypeDirectory)
	}
	switch {
	case err != nil:
		return nil, err
	case sub == nil && file == nil:
		return nil, object.Errorf(object.KindNotFound, "no such file or directory")
	}
	if rn.logged != 0 {
		if err := svc.checkLogged(ctx, &rn, file, sub); err != nil {
			return nil, err
		}
	}
	if f := rn.flags; f.Whiteout { // see ../DESIGN.md, "Whiteouts"
		rn.whiteout = new(dentries.NewInode(object.TypeCharDevice, types.NewNode{UID: f.UID, GID: f.GID}, svc.Cluster.Now()))
	}
	if sub != nil {
		return svc.renameDir(ctx, mut, rn, sub)
	}
	if !rn.flags.Exchange && !rn.flags.Whiteout {
		if ctx = svc.Coord.ForNames(ctx); rn.Dir == rn.NewDir {
			ctx = svc.Coord.InSplit(ctx, rn.Dir)
		}
	}
	r, err := svc.MoveFile(ctx, mut, rn, file)
	svc.touchIfRemote(ctx, rn, file, r, err)
	return r, err
}

// MoveFile renames anything but a directory; e is the source entry.
func (svc *Service) MoveFile(ctx context.Context, mut txn.Mutation, rn Request, e *namespace.Entry) (*namespace.Result, error) {
	svc.route(&rn)
	if err := svc.checkMovable(ctx, &rn, e); err != nil {
		return nil, err
	}
	if rn.flags.Exchange {
		return svc.exchange(ctx, mut, rn, e)
	}
	if rn.isApartFrom(e) {
		if err := svc.resetAge(ctx, e); err != nil {
			return nil, err
		}
	}
	return svc.attempt(ctx, mut, &rn, e, nil, func(ctx context.Context, mut txn.Mutation) (*namespace.Result, error) {
		r, err := svc.moveName(ctx, mut, rn, e, nil)
		if r == nil || !r.Crosses {
			return r, err
		}
		recount, err := svc.recount(ctx, rn.source, rn.Name, e.Inode, rn.target)
		if err != nil {
			return nil, err
		}
		return svc.moveName(ctx, mut, rn, e, recount)
	})
}

// attempt passes a rename through the pipeline. Unless that can apply it with its versions in one entry,
// it completes rn and calls commit. other is the second entry of an exchange.
func (svc *Service) attempt(
	ctx context.Context, mut txn.Mutation, rn *Request, e, other *namespace.Entry,
	commit func(context.Context, txn.Mutation) (*namespace.Result, error),
) (*namespace.Result, error) {
	s := pipeline.Step{Step: namespace.Step{Move: rn.move()}, Location: rn.to,
		Rename: &pipeline.Rename{Moving: e, Other: other, Whiteout: rn.whiteout, Source: rn.from, Via: rn.Via}}
	s.Rename.Commit = func(ctx context.Context, mut txn.Mutation, source []namespace.Notice, replaces *object.InodeID) (*namespace.Result, error) {
		// The events of a key are in order only if they are in the outbox of its name's partition.
		if source != nil && other != nil && rn.source.Partition() != rn.target.Partition() {
			rn.sourceNotices = &source
		} else {
			mut.Notices = append(mut.Notices, source...)
		}
		rn.Replaces, rn.unused = replaces, s.Move.Unused
		return commit(ctx, mut)
	}
	return svc.Pipeline.Attempt(ctx, mut, s)
}

// move returns the operation that applies a rename within one partition.
func (rn *Request) move() *namespace.Move {
	return &namespace.Move{Dir: rn.source, Name: rn.Name, NewDir: rn.target, NewName: rn.NewName, NoReplace: rn.flags.NoReplace,
		Exchange: rn.flags.Exchange, Mount: rn.Mount, Cascade: rn.Ancestors, Over: rn.Replaces, Unused: rn.unused}
}

// moveName commits the rename of a file. Without recount, the result may ask for one.
func (svc *Service) moveName(
	ctx context.Context, mut txn.Mutation, rn Request, e *namespace.Entry, recount *namespace.Recount,
) (*namespace.Result, error) {
	srcPart, dstPart := rn.source.Partition(), rn.target.Partition()
	// The source must not change if it is a temporary name, or the destination is a link to its file, because
	// nothing was saved. A Move does not check that.
	if srcPart == dstPart && recount == nil && rn.whiteout == nil && rn.Replaces == nil && mut.Participants == nil {
		return svc.Coord.Commit(ctx, mut.Via(rn.Via), srcPart, &namespace.Command{Move: rn.move()})
	}
	old, sub, err := svc.Paths.EntriesUnder(ctx, rn.Via, rn.target, rn.NewName)
	switch {
	case err != nil:
		return nil, err
	case sub != nil && rn.Mount:
		return nil, object.Errorf(object.KindIsDirectory, "the destination is a directory")
	case old != nil && rn.flags.NoReplace:
		return nil, object.Errorf(object.KindExists, "the destination already exists")
	case rn.Replaces != nil && (old == nil && *rn.Replaces != 0 || old != nil && old.Inode != *rn.Replaces):
		return nil, txn.Again(object.Errorf(object.KindConflict, "the destination changed concurrently"))
	}
	if !rn.isApartFrom(e) { // or MoveFile has done it
		if err := svc.resetAge(ctx, e); err != nil {
			return nil, err
		}
	}
	put := &namespace.PutDentry{Dir: rn.target, Name: rn.NewName, Inode: e.Inode, Type: e.Type, Mount: rn.Mount,
		Look: !rn.flags.NoReplace, Moved: true, Unused: rn.unused}
	if old != nil {
		put.Replace = old.Inode
	}
	ops := []txn.Operation{rn.SourceIntent(e)}
	ops[0].Do.Moving.Hint = &object.Spot{Dir: rn.NewDir, Name: rn.NewName}
	ops[0].Do.Moving.Nearby = srcPart == dstPart
	// The events of a key are in order only if they are in the outbox of its name's partition.
	if i := slices.IndexFunc(mut.Notices, isRemoval); i >= 0 {
		ops[0].Do.Moving.Removal = &mut.Notices[i]
		mut.Notices = slices.Concat(mut.Notices[:i], mut.Notices[i+1:])
	}
	if recount != nil {
		ops[0].Do.Moving.In = &recount.From
		ops = []txn.Operation{recounting(recount), ops[0]}
	}
	r, err := svc.Coord.Transact(ctx, mut, txn.Transaction{
		Operations: ops,
		Decider:    dstPart,
		Via:        rn.Via,
		Decide: func(prepared []*namespace.Result) *namespace.Decide {
			source := prepared[len(prepared)-1]
			put.Was, put.WasIn, put.From, put.Counted, put.In = source.Scheme, source.Bucket, source.From, source.Counted, source.In
			if recount != nil {
				put.Counted, put.In = recount.To, recount.To
			}
			return &namespace.Decide{PutDentry: put}
		},
	})
	if err != nil && r != nil && r.Elsewhere == e.Inode {
		// Renaming a file onto another of its links does nothing (POSIX). Only the commit can
		// detect this: between two reads, the file may have moved from one name to the other.
		return &namespace.Result{}, nil
	}
	return r, err
}

func isRemoval(n namespace.Notice) bool { return n.Event != "" && !n.Created() }

// Touch advances the ctime and Last-Modified of a renamed inode whose partition took no part in the
// rename, and records its new name. The rename has committed, and stands if Touch fails: see resetAge.
func (svc *Service) Touch(ctx context.Context, ino, dir object.InodeID, name string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), background.StepTimeout) // caches rely on Last-Modified
	defer cancel()
	if _, err := svc.Coord.Apply(ctx, ino.Partition(),
		&namespace.Command{SetAttr: &namespace.SetAttr{Inode: ino, Renamed: true, Hint: &object.Spot{Dir: dir, Name: name}}}); err != nil {
		svc.Log.Debug("could not update ctime and Last-Modified after a rename", "inode", ino, "err", err)
	}
}

// SourceIntent returns the participant operation that puts an intent on the source name.
func (rn *Request) SourceIntent(e *namespace.Entry) txn.Operation {
	dir := cmp.Or(rn.source, rn.Dir)
	return txn.Operation{Partition: dir.Partition(),
		Do: namespace.Half{Moving: &namespace.Moving{Dir: dir, Name: rn.Name, Type: e.Type,
			Inode: e.Inode, Cascade: rn.Ancestors, Explicit: rn.Mount, Whiteout: rn.whiteout}}}
}

// touchIfRemote touches a renamed file that lives in another partition than its old name. r.Made is
// 0 if both names were links to one file. The state machine updates the scheme itself.
func (svc *Service) touchIfRemote(ctx context.Context, rn Request, e *namespace.Entry, r *namespace.Result, err error) {
	if err == nil && r.Made != 0 && e.Inode.Partition() != svc.Coord.FragmentOf(rn.Dir, rn.Name).Partition() {
		svc.Touch(ctx, e.Inode, rn.NewDir, rn.NewName)
	}
}

// checkMovable rejects renaming a locked object, or any directory in a bucket with object lock,
// because versions stay under their keys. KindCrossDevice makes mv copy and remove instead.
func (svc *Service) checkMovable(ctx context.Context, rn *Request, e *namespace.Entry) error {
	if s := svc.Cluster.State(); s == nil ||
		!slices.ContainsFunc(s.Versioned, func(v *control.Versioning) bool { return v.Locks }) {
		return nil
	}
	root, err := svc.Paths.BucketRoot(ctx, rn.Dir)
	if err != nil {
		return err
	}
	if v := svc.Cluster.Versioning(root); v == nil || !v.Locks {
		return nil
	}
	if e.Type == object.TypeDirectory {
		return object.Errorf(object.KindCrossDevice, "directories cannot be renamed in a bucket with object lock: copy them")
	}
	i, err := svc.Coord.GetAttr(ctx, e.Inode)
	if err == nil && i.Retain.Holds(svc.Cluster.Earliest().UnixNano(), false) {
		err = object.Errorf(object.KindCrossDevice, "the object is locked, and its version stays under this name: copy it")
	}
	return types.IgnoreStale(err)
}
