package replication

import (
	"cmp"
	"context"
	"io"
	"iter"

	"github.com/skshohagmiah/bucketdb/internal/fingerprint"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/mirror"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Lookup returns the inode that a name in a directory refers to.
func (n *Node) Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	return byID(ctx, n, dir, func(s *mirror.Shown) (*object.Inode, error) { return s.Lookup(ctx, dir, name) }, func() (*object.Inode, error) {
		i, err := n.paths.Lookup(ctx, dir, name)
		if err == nil && dir == object.RootInode && n.IsReadOnly(i.ID) {
			return n.GetAttr(ctx, i.ID)
		}
		return n.paths.WithFragments(ctx, i, err)
	})
}

// Resolve returns the inode at a path in a bucket. It follows no symlink.
func (n *Node) Resolve(ctx context.Context, bucket, path string) (*object.Inode, error) {
	return readByKey(ctx, n, bucket, func(base *SnapshotTree) (*object.Inode, error) {
		if path == "" {
			return n.GetAttr(ctx, base.Snapshot().Root)
		}
		return snapshots.Inodes{Tree: base}.Resolve(ctx, path)
	}, func() (*object.Inode, error) {
		i, err := n.paths.Resolve(ctx, bucket, path)
		return n.paths.WithFragments(ctx, i, err)
	})
}

// GetAttr returns the record of an inode, or KindStale if it was deleted.
func (n *Node) GetAttr(ctx context.Context, ino object.InodeID) (i *object.Inode, err error) {
	return byID(ctx, n, ino, func(s *mirror.Shown) (*object.Inode, error) { return s.Attr, nil }, func() (*object.Inode, error) {
		i, err := n.coord.GetAttrForClient(ctx, ino)
		return n.paths.WithFragments(ctx, i, err)
	})
}

// LatestNames returns the names that an inode was given last, the newest first. They may be outdated or
// incomplete, so the caller looks them up.
func (n *Node) LatestNames(ctx context.Context, ino object.InodeID) (names []object.Spot, err error) {
	var hints []object.Spot
	err = n.coord.ReadUnclaimed(ctx, func(claims *txn.Claims) error {
		return n.coord.InView(ctx, ino.Partition(), func(v *namespace.View) (err error) {
			hints, err = v.Hints(ino)
			_, _ = v.Inode(ino) // for its claim
			return cmp.Or(err, n.coord.NoteClaims(ctx, claims, v))
		})
	})
	if err != nil {
		return nil, err
	}
	for _, at := range hints {
		switch dir, err := n.coord.GetAttr(ctx, at.Dir); {
		case err == nil: // it may be a fragment
			names = append(names, object.Spot{Dir: dir.Directory(), Name: at.Name})
		case !object.IsKind(err, object.KindStale):
			return nil, err
		}
	}
	return names, nil
}

// ChangedDir is GetAttr for a directory in which the caller has just changed these names. If it is
// split, it may lack other clients' changes of the last quarter of a second.
func (n *Node) ChangedDir(ctx context.Context, dir object.InodeID, names ...string) (*object.Inode, error) {
	return n.paths.ChangedDir(ctx, dir, names...)
}

// SetAttr changes attributes and the size in one step.
func (n *Node) SetAttr(ctx context.Context, ino object.InodeID, a SetAttr) (*object.Inode, error) {
	if n.IsReadOnly(ino) {
		if i, err := n.mirrors.SetOwner(ctx, mutationOf(ctx).In(ino), ino, a); i != nil || err != nil {
			return i, err
		}
	}
	i, err := n.files.SetAttr(ctx, mutationOf(ctx).In(ino), ino, a)
	if whole, readErr := n.paths.WithFragments(ctx, i, err); readErr == nil { // the change stands anyway
		return whole, nil
	}
	return i, err
}

// ReadDir returns up to limit entries after a cursor, and the next cursor ("" at the end).
func (n *Node) ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error) {
	return n.readDir(ctx, dir, cursor, limit, snapshots.OmitShadowed, func() ([]object.DirEntry, string, error) {
		return n.paths.ReadDir(ctx, dir, cursor, limit, plus)
	})
}

// AllEntries is ReadDir with attributes, shadowed files and dangling names.
func (n *Node) AllEntries(ctx context.Context, dir object.InodeID, cursor string, limit int) ([]object.DirEntry, string, error) {
	return n.readDir(ctx, dir, cursor, limit, snapshots.ListShadowed, func() ([]object.DirEntry, string, error) {
		return n.paths.AllEntries(ctx, dir, cursor, limit)
	})
}

// Create creates a file of any type. Unless exclusive is set, it may return an existing one.
func (n *Node) Create(ctx context.Context, dir object.InodeID, name string, node NewNode, exclusive bool) (*object.Inode, bool, error) {
	return n.files.Create(ctx, mutationOf(ctx).In(dir), dir, name, node, exclusive)
}

// CreateWith creates a regular file with its content and attributes in one durable step.
func (n *Node) CreateWith(ctx context.Context, dir object.InodeID, name string, node NewNode, body io.Reader, o WriteOptions) (*object.Inode, error) {
	return n.files.CreateWith(ctx, mutationOf(ctx).In(dir), dir, name, node, body, o)
}

// Link gives an inode another name.
func (n *Node) Link(ctx context.Context, ino, dir object.InodeID, name string) (*object.Inode, error) {
	return n.files.Link(ctx, mutationOf(ctx).In(dir), ino, dir, name)
}

// Unlink removes a name that does not refer to a directory.
func (n *Node) Unlink(ctx context.Context, dir object.InodeID, name string) error {
	return n.files.Unlink(ctx, mutationOf(ctx).In(dir), dir, name)
}

// Rmdir removes an empty directory.
func (n *Node) Rmdir(ctx context.Context, dir object.InodeID, name string) error {
	if dir == object.RootInode {
		if err := n.snapshots.ReleaseBucket(ctx, name); err != nil {
			return err
		}
		return n.buckets.RemoveRoot(ctx, mutationOf(ctx).In(dir), name)
	}
	return n.pipeline.Rmdir(ctx, mutationOf(ctx).In(dir), dir, name)
}

// SetXattr sets an extended attribute. create and replace are as in setxattr(2).
func (n *Node) SetXattr(ctx context.Context, ino object.InodeID, name string, value []byte, create, replace bool) error {
	if err := n.mirrors.PrepareSetting(ctx, ino, name, value); err != nil {
		return err
	}
	return n.files.SetXattr(ctx, mutationOf(ctx).In(ino), ino, name, value, create, replace)
}

// RemoveXattr removes an extended attribute.
func (n *Node) RemoveXattr(ctx context.Context, ino object.InodeID, name string) error {
	if err := n.mirrors.PrepareSetting(ctx, ino, name, nil); err != nil {
		return err
	}
	return n.files.RemoveXattr(ctx, mutationOf(ctx).In(ino), ino, name)
}

// Write changes bytes in place, durably. It returns the new record and the offset of the bytes.
func (n *Node) Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o WriteOptions) (*object.Inode, int64, error) {
	return n.files.Write(ctx, mutationOf(ctx).In(ino), ino, off, body, o)
}

// Punch makes a hole in a file. With grow, the file extends at least to the hole's end.
func (n *Node) Punch(ctx context.Context, ino object.InodeID, off, length int64, grow bool) (*object.Inode, error) {
	return n.files.Punch(ctx, mutationOf(ctx).In(ino), ino, off, length, grow)
}

// WriteRanges writes a body that holds ascending, disjoint ranges back to back. previous is the
// version that it replaced, or 0 if that is unknown. After KindTooLarge, KindPrecondition or
// KindConflict the ranges can still be written separately.
func (n *Node) WriteRanges(ctx context.Context, ino object.InodeID, ranges []Range, body io.Reader, a SetAttr) (i *object.Inode, previous uint64, err error) {
	return n.files.WriteRanges(ctx, mutationOf(ctx).In(ino), ino, ranges, body, a)
}

// PunchRanges is WriteRanges for holes. It keeps the size.
func (n *Node) PunchRanges(ctx context.Context, ino object.InodeID, ranges []Range) (i *object.Inode, previous uint64, err error) {
	return n.files.PunchRanges(ctx, mutationOf(ctx).In(ino), ino, ranges)
}

// CopyRange copies bytes by sharing chunks. Like copy_file_range(2), it may copy fewer.
func (n *Node) CopyRange(ctx context.Context, src object.InodeID, srcOff int64, dst object.InodeID, dstOff, length int64) (*object.Inode, int64, error) {
	open := func() (*Reader, error) { return n.OpenInode(ctx, src) }
	return n.files.CopyRange(ctx, mutationOf(ctx).In(dst), open, srcOff, dst, dstOff, length)
}

// Draft creates a nameless file that collects changes of a regular file until Publish.
func (n *Node) Draft(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	return n.files.Draft(ctx, mutationOf(ctx).In(ino), ino)
}

// Publish applies a draft to its file, and ends the draft.
func (n *Node) Publish(ctx context.Context, ino, draft object.InodeID, size int64, a SetAttr) (*object.Inode, error) {
	i, _, err := n.PublishSteps(ctx, ino, draft, size, a)
	return i, err
}

// PublishSteps is Publish, and also returns the intermediate versions that this call made.
func (n *Node) PublishSteps(ctx context.Context, ino, draft object.InodeID, size int64, a SetAttr) (*object.Inode, []uint64, error) {
	return n.files.Publish(ctx, mutationOf(ctx).In(ino), ino, draft, size, a)
}

// Discard ends a draft without applying it.
func (n *Node) Discard(ctx context.Context, ino, draft object.InodeID) (*object.Inode, error) {
	return n.files.Discard(ctx, mutationOf(ctx).In(ino), ino, draft)
}

// Seek returns the next offset that has data, or that is in a hole.
func (n *Node) Seek(ctx context.Context, ino object.InodeID, off, block int64, hole bool) (int64, error) {
	r, err := n.OpenInode(ctx, ino)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	return content.SeekIn(ctx, r, off, block, hole)
}

// Fingerprints returns 16 bytes for each 1 MiB block of an open file, in the aligned 64 MiB that have an offset.
// Blocks with the same fingerprint have the same content. The last ones may be missing.
func (n *Node) Fingerprints(ctx context.Context, r *Reader, off int64) (joined []byte, _ error) {
	sums, err := content.Fingerprints(ctx, r, off/fingerprint.WindowBytes())
	for _, sum := range sums {
		joined = append(joined, sum[:]...)
	}
	return joined, err
}

// OpenInode pins the current version of a file for reading.
func (n *Node) OpenInode(ctx context.Context, ino object.InodeID) (*Reader, error) {
	return n.OpenInodeAt(ctx, ino, 0, 0)
}

// OpenInodeAt is OpenInode for a caller that will read [from, to) first.
func (n *Node) OpenInodeAt(ctx context.Context, ino object.InodeID, from, to int64) (*Reader, error) {
	return byID(ctx, n, ino, func(s *mirror.Shown) (*Reader, error) { return n.mirrors.OpenShown(ctx, s.Tree, s.Attr) },
		func() (*Reader, error) { return n.content.OpenForClient(ctx, ino, from, to) })
}

// Tmpfile creates a regular file without a name, which the session has open.
func (n *Node) Tmpfile(ctx context.Context, session object.ClientID, dir object.InodeID, node NewNode, linkable bool) (*object.Inode, error) {
	return n.files.Tmpfile(ctx, mutationOf(ctx), session, dir, node, linkable)
}

// KeepDir makes a directory explicit, so that it outlasts its last entry.
func (n *Node) KeepDir(ctx context.Context, dir object.InodeID) error {
	return n.files.Dentries.Keep(ctx, dir)
}

// Accessed updates the access times of files.
func (n *Node) Accessed(ctx context.Context, reads []Access) error {
	return n.files.Accessed(ctx, reads)
}

// MountEntries is ReadDir with an alias for each entry that no path can name.
func (n *Node) MountEntries(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error) {
	return n.readDir(ctx, dir, cursor, limit, snapshots.AliasShadowed, func() ([]object.DirEntry, string, error) {
		return n.paths.MountEntries(ctx, dir, cursor, limit, plus)
	})
}

// DirHomes returns the root of a directory's bucket, or two while it moves between buckets.
func (n *Node) DirHomes(ctx context.Context, dir object.InodeID) (roots []object.InodeID, err error) {
	return n.paths.DirBuckets(ctx, dir)
}

// FileHomes is DirHomes for a file that has a name in the directory at.Dir.
func (n *Node) FileHomes(ctx context.Context, ino object.InodeID, at object.Spot) (roots []object.InodeID, err error) {
	return n.paths.FileBuckets(ctx, ino, at)
}

// BucketAt returns the name of the bucket with a root directory.
func (n *Node) BucketAt(ctx context.Context, root object.InodeID) (string, error) {
	return n.paths.BucketAt(ctx, root)
}

// BucketByRoot describes the bucket with a root directory, or returns KindStale. It works without a
// quorum of the control group.
func (n *Node) BucketByRoot(ctx context.Context, root object.InodeID) (Bucket, error) {
	return n.paths.BucketByRoot(ctx, root)
}

// Subscribe returns the stream of changes after the given log indexes. The caller closes it.
func (n *Node) Subscribe(since map[object.PartitionID]uint64) *Subscription {
	return n.events.Subscribe(since)
}

// Behind reports whether subscribers may be receiving changes late.
func (n *Node) Behind() bool {
	return n.events.Behind()
}

// Happened reports whether an earlier attempt with ctx's token succeeded.
func (n *Node) Happened(ctx context.Context) (bool, error) {
	return n.coord.AlreadySucceeded(ctx, mutationOf(ctx))
}

// StoredResult is what a change by inode ID has stored for its retries.
type StoredResult struct {
	// Inode is the record as the change left it. A transaction that adds a name stores only the ID, in Made.
	Inode *object.Inode
	Made  object.InodeID
	// Offset and Length are those of a write or a copy.
	Offset, Length int64
}

// StoredResult returns the result of an earlier attempt with ctx's token, or nil unless one succeeded.
func (n *Node) StoredResult(ctx context.Context) (*StoredResult, error) {
	r, err := n.coord.StoredResult(ctx, mutationOf(ctx))
	if r == nil || r.Failed {
		return nil, err
	}
	return &StoredResult{Inode: r.Inode, Made: r.Made, Offset: r.Offset, Length: r.Length}, err
}

// Rename moves a name, as renameat2(2) does.
func (n *Node) Rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string, f RenameFlags) error {
	return n.rename.Rename(ctx, mutationOf(ctx).In(newDir), dir, name, newDir, newName, f)
}

// FragmentHint yields the fragments of a key's directory, as far as the node knows them.
func (n *Node) FragmentHint(ctx context.Context, bucket, key string) iter.Seq2[object.InodeID, object.Fragment] {
	p, err := n.paths.Guess(ctx, bucket, key)
	if err != nil || !p.Found() {
		p.Parent = 0 // which has none
	}
	return n.coord.KnownFragments(p.Parent)
}
