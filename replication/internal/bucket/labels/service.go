// Package labels tells which buckets an inode is in, and corrects the labels that say so after an
// upgrade or a move between buckets. See DESIGN.md.
package labels

import (
	"context"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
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
	// ResolveRename ends a directory rename whose coordinator has abandoned it.
	ResolveRename func(context.Context, *namespace.DirRename) error
}

// Service is safe for concurrent use.
type Service struct {
	Deps
	verifying wait.Mutex
	secret    atomic.Pointer[[]byte]
	// inVersions says of directories whether they hold noncurrent versions, which never changes.
	inVersions cache.LRU[object.InodeID, bool]
}

// New returns a service that verifies nothing until Run or PrepareFirstBucket is called.
func New(d Deps) *Service {
	return &Service{Deps: d, inVersions: cache.NewLRU[object.InodeID, bool](1 << 16)}
}

// Label is an inode, or the file whose draft it is, and its partition's marks at the same instant.
type Label struct {
	Inode *object.Inode
	Marks *namespace.Marks
}

// Trusted reports whether the inode is certainly in the bucket Inode.Home(), and in no other.
func (l Label) Trusted() bool { return l.Marks.Trusts(l.Inode) }

// Of returns the labels of inodes, in one view for each partition. It omits those that were deleted,
// and the directories that hold noncurrent versions.
func (svc *Service) Of(ctx context.Context, inos ...object.InodeID) (map[object.InodeID]Label, error) {
	byPartition := map[object.PartitionID][]object.InodeID{}
	for _, ino := range inos {
		byPartition[ino.Partition()] = append(byPartition[ino.Partition()], ino)
	}
	found := make(map[object.InodeID]Label, len(inos))
	for id, some := range byPartition {
		err := svc.Coord.InView(ctx, id, func(v *namespace.View) error { return readLabels(v, some, found) })
		if err := types.IgnoreStale(err); err != nil {
			return nil, err
		}
	}
	for ino, l := range found {
		if !l.Inode.IsDir() || !l.Trusted() || svc.Cluster.Versioning(l.Inode.Home()) == nil {
			continue
		}
		hidden, _, err := svc.holdsVersions(ctx, l.Inode, 0)
		if err := types.IgnoreStale(err); err != nil {
			return nil, err
		}
		if hidden || err != nil {
			delete(found, ino)
		}
	}
	return found, nil
}

func readLabels(v *namespace.View, inos []object.InodeID, into map[object.InodeID]Label) error {
	marks, err := v.Marks()
	if err != nil {
		return err
	}
	for _, ino := range inos {
		n, err := v.Inode(ino)
		if err == nil && n.DraftOf != 0 {
			n, err = v.Inode(n.DraftOf)
		}
		if err == nil {
			into[ino] = Label{n, &marks}
		} else if !object.IsKind(err, object.KindStale) {
			return err
		}
	}
	return nil
}

// holdsVersions reports whether a directory is its bucket's paths.VersionsDir, or lies below that.
// final is false if the directory may be about to become it.
func (svc *Service) holdsVersions(ctx context.Context, dir *object.Inode, depth int) (hidden, final bool, err error) {
	if hidden, ok := svc.inVersions.Get(dir.ID); ok || dir.Parent == object.RootInode || dir.Parent == 0 {
		return hidden, true, nil
	}
	if depth > object.MaxPath {
		return false, false, object.Errorf(object.KindCorrupt, "the ancestors of inode %s form a cycle: run \"bucketdb cluster check\"", dir.ID)
	}
	var top *namespace.Entry
	var parent *object.Inode
	err = svc.Coord.InView(ctx, dir.Parent.Partition(), func(v *namespace.View) (err error) {
		if parent, err = v.Inode(dir.Parent); err == nil && parent.Parent == object.RootInode {
			top, err = v.LookupOne(parent.ID, paths.VersionsDir, true)
		}
		return err
	})
	switch {
	case err != nil:
	case parent.Parent == object.RootInode:
		hidden, final = top != nil && top.Inode == dir.ID, top != nil || !dir.Implicit
	default:
		hidden, final, err = svc.holdsVersions(ctx, parent, depth+1)
	}
	if final {
		svc.inVersions.Add(dir.ID, hidden)
	}
	return hidden, final, err
}

// LocalMarks returns the marks of this node's replica of the control group, which is marked first
// and unmarked last. They may be stale. Without a readable replica, all buckets are marked.
func (svc *Service) LocalMarks() (marks namespace.Marks) {
	if r := svc.Coord.Partitions()[object.Control].Local(); r != nil {
		_ = txn.InLocalView(svc.Background.Context(), r, func(v *namespace.View) (err error) {
			marks, err = v.Marks()
			return err
		})
	}
	return marks
}

func (svc *Service) marksOf(ctx context.Context, id object.PartitionID) (marks namespace.Marks, err error) {
	err = svc.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
		marks, err = v.Marks()
		return err
	})
	return marks, err
}

// Secret returns the cluster's key for tickets. In a store that has none yet, it starts the labels.
func (svc *Service) Secret(ctx context.Context) (_ []byte, err error) {
	if secret := svc.secret.Load(); secret != nil {
		return *secret, nil
	}
	marks := svc.LocalMarks()
	if !marks.Started {
		if err := svc.start(ctx); err != nil {
			return nil, err
		}
		if marks, err = svc.marksOf(ctx, object.Control); err != nil {
			return nil, err
		}
	}
	svc.secret.Store(&marks.Secret)
	return marks.Secret, nil
}
