// Package rename moves and exchanges names. Renames of directories are serialized over the whole
// cluster by a record in the control group.
package rename

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/notices"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Service uses.
type Deps struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Paths      *paths.Resolver
	Quota      *quota.Enforcer
	Notices    *notices.Notifier
	Dentries   *dentries.Editor
	Versions   *versions.Keeper
	Log        *slog.Logger
}

// Service is safe for concurrent use.
type Service struct {
	Deps
	dirRename chan struct{} // a semaphore: this node renames one directory at a time
}

// New returns a service with no rename in progress.
func New(d Deps) *Service { return &Service{Deps: d, dirRename: make(chan struct{}, 1)} }

// spendMove is spend for what is renamed into another bucket. Of a directory only itself is judged: what is in it
// is counted by the walk that follows, and may take the bucket over its quota.
func (svc *Service) spendMove(ctx context.Context, mut coord.Mutation, rn Request, e *namespace.Entry) (done func(), err error) {
	q, there, err := svc.Quota.QuotaAt(ctx, rn.NewDir)
	if err != nil || !there {
		return func() {}, err
	}
	from, err := svc.Paths.ChargedBucket(ctx, rn.Dir)
	if err != nil || from == q.Bucket {
		return func() {}, err
	}
	i, err := svc.Coord.GetAttr(ctx, e.Inode)
	if err != nil {
		return func() {}, types.IgnoreStale(err)
	}
	g := quota.Growth{In: rn.NewDir, Usage: namespace.Usage{Bytes: i.Blocks, Inodes: 1}, Exempt: mut.InVersions}
	if svc.Cluster.Versioning(q.Bucket) == nil { // else what is replaced is kept
		g.Freed = svc.Quota.FreedByReplacing(rn.NewDir, rn.NewName)
	}
	return svc.Quota.Charge(ctx, g)
}

// Request is one rename with both ends resolved.
type Request struct {
	Dir, NewDir   object.InodeID
	Name, NewName string
	flags         types.RenameFlags
	Mount         bool
	Epoch         uint64
	Chain         *namespace.Cascade // of dir
	to            *paths.Location    // of the new name, where that is known
	Over          *object.InodeID    // what the new name must lead to, 0 for nothing; nil: whatever it is
	Back          bool               // a version comes back to its name
}

// Rename moves a name, as renameat2: over what the new name leads to (a file
// over a file, a directory over an empty directory), in one step.
func (svc *Service) Rename(ctx context.Context, mut coord.Mutation, dir object.InodeID, name string, newDir object.InodeID, newName string, f types.RenameFlags) error {
	if err := paths.CheckName(newName); err != nil {
		return err
	}
	if dir == object.RootInode || newDir == object.RootInode {
		return object.Errorf(object.KindCrossDevice, "a bucket cannot be renamed: copy it")
	}
	_, err := svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		return svc.renameAny(ctx, mut, Request{Dir: dir, Name: name, NewDir: newDir, NewName: newName, flags: f, Mount: true})
	})
	return err
}

// RenameObject moves an object or, with keys that end in "/", a directory with
// all that is under it, at a cost that does not depend on that.
func (svc *Service) RenameObject(ctx context.Context, mut coord.Mutation, bucket, key, newBucket, newKey string, f types.RenameFlags) error {
	err := errors.Join(paths.CheckPath(key), svc.Paths.CheckDestination(ctx, key, newBucket, newKey, false))
	if err == nil {
		_, err = svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
			return svc.renameKeys(ctx, mut, bucket, key, newBucket, newKey, f)
		})
	}
	return object.WithOp(err, "rename", bucket, key)
}

func (svc *Service) renameKeys(ctx context.Context, mut coord.Mutation, bucket, key, newBucket, newKey string, f types.RenameFlags) (*namespace.Result, error) {
	from, err := svc.Paths.Locate(ctx, bucket, key)
	if err != nil {
		return nil, err
	}
	if !from.Found() {
		return nil, types.ErrNoObject()
	}
	file, sub, err := svc.Paths.EntriesUnder(ctx, from.Epoch, from.Dir, from.Name)
	if err != nil {
		return nil, err
	}
	if from.IsDir && sub == nil || !from.IsDir && file == nil {
		return nil, types.ErrNoObject()
	}
	to, err := svc.Paths.Locate(ctx, newBucket, newKey)
	if err != nil {
		return nil, err
	}
	if from.IsDir != to.IsDir {
		return nil, object.Errorf(object.KindInvalid, "a directory's keys end in \"/\", an object's do not: give both of one sort")
	}
	return svc.Dentries.WithParents(ctx, mut, &to, svc.Coord.RandomPartition(), func() (*namespace.Result, error) {
		rn := Request{Dir: from.Dir, Name: from.Name, NewDir: to.Dir, NewName: to.Name, flags: f, Epoch: from.Epoch, Chain: from.Ancestors, to: &to}
		e, rename := file, svc.MoveFile
		if from.IsDir {
			e, rename = sub, svc.renameDir
		}
		r, err := rename(ctx, mut, rn, e)
		if !from.IsDir {
			svc.renamed(ctx, rn, e, r, err)
		}
		return r, err
	})
}

func (svc *Service) renameAny(ctx context.Context, mut coord.Mutation, rn Request) (*namespace.Result, error) {
	name, file, sub, err := svc.Paths.MountEntry(ctx, rn.Dir, rn.Name)
	if err != nil {
		return nil, err
	}
	target, err := svc.Paths.Aliased(ctx, rn.NewDir, rn.NewName)
	if rn.Name = name; target != nil {
		rn.NewName = target.Name
		rn.Mount = (sub != nil) != (target.Type == object.TypeDirectory) // else an entry of the other type beside it is no obstacle
	}
	switch {
	case err != nil:
		return nil, err
	case sub != nil:
		return svc.renameDir(ctx, mut, rn, sub)
	case file != nil:
		r, err := svc.MoveFile(ctx, mut, rn, file)
		svc.renamed(ctx, rn, file, r, err)
		return r, err
	}
	return nil, object.Errorf(object.KindNotFound, "no such file or directory")
}

func (svc *Service) MoveFile(ctx context.Context, mut coord.Mutation, rn Request, e *namespace.Entry) (*namespace.Result, error) {
	if err := svc.movable(ctx, &rn, e); err != nil {
		return nil, err
	}
	if rn.flags.Exchange {
		return svc.exchange(ctx, mut, rn, e)
	}
	done, err := svc.spendMove(ctx, mut, rn, e)
	if err != nil {
		return nil, err
	}
	defer done()
	if rn.Over == nil && !rn.flags.NoReplace {
		if err := svc.keepTarget(ctx, &rn, e); err != nil {
			return nil, err
		}
	}
	mut = svc.tellingMove(ctx, mut, &rn, e)
	here, there := rn.Dir.Partition(), rn.NewDir.Partition()
	if here == there {
		return svc.Coord.Commit(ctx, mut, here, &namespace.Command{Epoch: rn.Epoch, Move: &namespace.Move{Dir: rn.Dir, Name: rn.Name,
			NewDir: rn.NewDir, NewName: rn.NewName, NoReplace: rn.flags.NoReplace, Mount: rn.Mount, Cascade: rn.Chain, Over: rn.Over, Back: rn.Back}})
	}
	old, sub, err := svc.Paths.EntriesUnder(ctx, rn.Epoch, rn.NewDir, rn.NewName)
	switch {
	case err != nil:
		return nil, err
	case sub != nil && rn.Mount:
		return nil, object.Errorf(object.KindIsDirectory, "a directory of the new name exists")
	case old != nil && rn.flags.NoReplace:
		return nil, object.Errorf(object.KindExists, "the new name is taken")
	case rn.Over != nil && (old == nil && *rn.Over != 0 || old != nil && old.Inode != *rn.Over):
		return nil, coord.Again(object.Errorf(object.KindConflict, "the new name leads elsewhere by now"))
	}
	put := &namespace.PutDentry{Dir: rn.NewDir, Name: rn.NewName, Inode: e.Inode, Type: e.Type, Mount: rn.Mount, Look: !rn.flags.NoReplace, Moved: true}
	if old != nil {
		put.Replace = old.Inode
	}
	r, err := svc.Coord.Transact(ctx, mut, coord.Transaction{
		Operations: []coord.Operation{rn.Moving(e)},
		Decider:    there,
		Epoch:      rn.Epoch,
		Decide: func(prepared []*namespace.Result) *namespace.Decide {
			put.Was, put.WasIn = prepared[0].Scheme, prepared[0].Bucket
			return &namespace.Decide{PutDentry: put}
		},
	})
	if err != nil && r != nil && r.Elsewhere == e.Inode {
		// Two names of one file: rename does nothing (POSIX). Only the decision can
		// tell: of two looks, the file may have moved from the one to the other.
		return &namespace.Result{}, nil
	}
	return r, err
}

// touchTimeout bounds what a rename waits for its last touch where only the ctime is at stake.
const touchTimeout = 2 * time.Second

// Touch raises the ctime and the Last-Modified of what was renamed, where no entry of the rename was
// one of its partition. The rename has happened by then, and stands if this fails.
func (svc *Service) Touch(ctx context.Context, ino object.InodeID) {
	timeout := touchTimeout
	if detached := context.WithoutCancel(ctx); svc.Coord.Upgraded(detached) { // caches rely on Last-Modified
		ctx, timeout = detached, background.StepTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if _, err := svc.Coord.Apply(ctx, ino.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: ino, Renamed: true}}); err != nil {
		svc.Log.Debug("the ctime and Last-Modified of what was renamed stay", "inode", ino, "err", err)
	}
}

func (rn *Request) Moving(e *namespace.Entry) coord.Operation {
	return coord.Operation{Partition: rn.Dir.Partition(), Do: namespace.Half{Moving: &namespace.Moving{Dir: rn.Dir, Name: rn.Name, Type: e.Type,
		Inode: e.Inode, Cascade: rn.Chain, Explicit: rn.Mount, Back: rn.Back}}}
}

// renamed sees to the ctime of a file that was renamed (r.Made; two names of one file stay as they are)
// and lives elsewhere than its old name. (That it is kept as the data of its new bucket is seen to where
// the rename is applied.)
func (svc *Service) renamed(ctx context.Context, rn Request, e *namespace.Entry, r *namespace.Result, err error) {
	if err == nil && r.Made != 0 && e.Inode.Partition() != rn.Dir.Partition() {
		svc.Touch(ctx, e.Inode)
	}
}

// keepTarget keeps what a rename is about to replace, and has it replace nothing else. What comes in becomes the latest version.
func (svc *Service) keepTarget(ctx context.Context, rn *Request, e *namespace.Entry) error {
	p, err := rn.to, error(nil)
	if p == nil {
		p, err = svc.Paths.LocateVersioned(ctx, rn.NewDir, rn.NewName)
	}
	if err != nil || p == nil || e.Type == object.TypeDirectory {
		return err
	}
	v := svc.Cluster.Versioning(p.Bucket)
	if v == nil {
		return nil
	}
	now, lost, err := svc.Paths.InodeAt(ctx, p)
	if err != nil || lost || now != nil && now.ID == e.Inode {
		return err
	}
	latest, err := svc.Versions.LatestTime(ctx, p, v, now)
	if err != nil {
		return err
	}
	comes, err := svc.Coord.GetAttr(ctx, e.Inode)
	if err != nil {
		return types.IgnoreStale(err)
	}
	if comes.Btime <= latest || comes.Null == v.Enabled() {
		born := &namespace.SetAttr{Inode: e.Inode, Born: max(time.Now().UnixNano(), latest+1), Null: !v.Enabled()}
		if _, err := svc.Coord.Apply(ctx, e.Inode.Partition(), &namespace.Command{SetAttr: born}); err != nil {
			return err
		}
	}
	if rn.Over = new(object.InodeID); now == nil {
		return nil
	}
	*rn.Over = now.ID
	return svc.Versions.Keep(ctx, p, v, now)
}

// movable refuses to rename what is locked, and in a bucket with locks every directory: versions stay under their keys. mv copies
// and removes then, as between two filesystems.
func (svc *Service) movable(ctx context.Context, rn *Request, e *namespace.Entry) error {
	if s := svc.Cluster.State(); rn.Back || s == nil || !slices.ContainsFunc(s.Versioned, func(v *control.Versioning) bool { return v.Locks }) {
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
		return object.Errorf(object.KindCrossDevice, "objects of this bucket can be locked, so its directories are not renamed: copy them")
	}
	i, err := svc.Coord.GetAttr(ctx, e.Inode)
	if err == nil && i.Retain.Holds(time.Now().UnixNano(), false) {
		err = object.Errorf(object.KindCrossDevice, "the object is locked, and its version stays under this name: copy it")
	}
	return types.IgnoreStale(err)
}

// tellingMove is telling for a rename, which is to S3's clients a copy and a deletion. A version that comes back is not missed where it was.
func (svc *Service) tellingMove(ctx context.Context, mut coord.Mutation, rn *Request, e *namespace.Entry) coord.Mutation {
	mut = svc.Notices.ForLink(ctx, mut, rn.NewDir, rn.NewName, e.Inode, e.Type)
	if !rn.Back {
		mut = svc.Notices.ForUnlink(ctx, mut, rn.Dir, rn.Name, e.Type, e.Type == object.TypeDirectory)
	}
	return mut
}
