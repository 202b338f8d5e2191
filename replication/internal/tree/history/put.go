package history

import (
	"cmp"
	"context"
	"io"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Put adds a version or a marker that a copy brings, with its ID, its times and its lock, and returns it
// as it is stored. body has the content of a regular file. A file with an SSE is encrypted with the
// cluster's key.
//
// It returns KindExists if the key has a version with that ID, and KindPrecondition if the entry is to be
// the latest, but the current file is younger or is not the one to replace.
func (svc *Service) Put(ctx context.Context, mut txn.Mutation, bucket string, in types.NewVersion, body io.Reader) (types.HistoryEntry, error) {
	out := in.HistoryEntry
	s, v, err := svc.importStep(ctx, bucket, in, body)
	if err == nil && s.Body != nil && s.Body.Size > 0 && in.Noncurrent && in.Precedes != "" {
		defer svc.shareWithSuccessor(ctx, bucket, in, s.Body)()
	}
	var r *namespace.Result
	if err == nil {
		r, err = svc.Pipeline.Do(ctx, mut, s)
	} else {
		r, err = svc.Coord.Refuse(ctx, mut, err) // an earlier attempt may be what is in the way
	}
	switch {
	case in.Marker && object.IsKind(err, object.KindNotFound):
		err = errNotCurrent()
	case err == nil && !in.Marker:
		if out.Inode = r.Inode; v != nil && in.ID == "" {
			out.ID = versions.NullVersion
		}
	}
	return out, object.WithOp(err, "put version", bucket, in.Key)
}

// shareWithSuccessor has a body share the bytes of the version that it precedes. The body is whole without that,
// so it is stored by itself if that version cannot be opened. The caller calls release after the commit.
func (svc *Service) shareWithSuccessor(ctx context.Context, bucket string, in types.NewVersion, b *pipeline.Body) (release func()) {
	r, err := svc.Versions.OpenVersion(ctx, bucket, in.Key, in.Precedes)
	if err != nil {
		return func() {}
	}
	b.Successor, b.Sparse = r, cmp.Or(b.Sparse, content.Dense(b.Size))
	return func() { r.Close() }
}

// importStep checks a new version against its bucket and its key, and returns the step that stores it.
func (svc *Service) importStep(
	ctx context.Context, bucket string, in types.NewVersion, body io.Reader,
) (s pipeline.Step, v *control.Versioning, err error) {
	node, suffix, err := svc.importedInode(in)
	if err == nil {
		err = svc.Coord.ConfirmSettings(ctx)
	}
	if err != nil {
		return s, nil, err
	}
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err != nil {
		return s, nil, err
	}
	v = svc.Cluster.Versioning(root)
	if err := cmp.Or(checkSettings(v, in, &node), svc.checkKey(ctx, bucket, root, v, in, suffix)); err != nil {
		return s, v, err
	}
	s = pipeline.Step{Key: &txn.ObjectKey{Bucket: bucket, Key: in.Key}, Import: &pipeline.Import{Suffix: suffix}}
	cond := namespace.Cond{Version: in.Replaces}
	switch {
	case in.Marker && !in.Noncurrent && in.Replaces != 0:
		s.Unlink, s.Marks, s.Import.MarkedAt = &namespace.Unlink{Cond: cond}, true, node.Ctime
		return s, v, nil
	case in.Marker:
		s.Put, s.Import.Noncurrent = &namespace.Put{Node: node, Exclusive: true}, true
		return s, v, nil
	case in.Noncurrent:
		node.VersionLinks = 1
		s.Put, s.Import.Noncurrent = &namespace.Put{Node: node, Exclusive: true}, true
	case in.Replaces == 0:
		s.Put = &namespace.Put{Node: node, Cond: namespace.Cond{NoneMatch: []string{"*"}}}
	default:
		s.Put = &namespace.Put{Node: node, Cond: cond}
	}
	if node.Type == object.TypeRegular {
		s.Body, err = importedBody(in, s.Put, body)
	}
	return s, v, err
}

// importedInode returns the record of a new version, and its suffix among the noncurrent ones.
func (svc *Service) importedInode(in types.NewVersion) (node object.Inode, suffix string, err error) {
	src := cmp.Or(in.Inode, &object.Inode{})
	switch err := paths.CheckPath(in.Key); {
	case err != nil:
		return node, "", err
	case strings.HasSuffix(in.Key, "/") || src.IsDir():
		return node, "", object.Errorf(object.KindInvalid, "a directory has no versions: create it like any other")
	case in.Inode == nil && !in.Marker:
		return node, "", object.Errorf(object.KindInvalid, "a version that is no delete marker needs its attributes")
	case src.SSE.Customer():
		return node, "", object.Errorf(object.KindInvalid, "an object with a customer-provided key (SSE-C) can only be stored through S3, with that key")
	}
	now := svc.Cluster.Now().UnixNano()
	if suffix, err = versions.SuffixOf(in.ID, cmp.Or(src.Btime, now), in.Marker); err != nil {
		return node, "", err
	}
	born, _, _ := versions.ParseName(suffix)
	if in.Marker {
		at := cmp.Or(src.Ctime, born)
		return object.Inode{Type: object.TypeRegular, Mode: 0o444, Atime: at, Mtime: at, Ctime: at, Btime: at}, suffix, nil
	}
	return object.Inode{Type: src.Type, Mode: src.Mode, UID: src.UID, GID: src.GID, Size: src.Size, Target: src.Target, Rdev: src.Rdev,
		Atime: src.Atime, Mtime: src.Mtime, Modified: src.LastModified(), Ctime: now, Btime: born,
		ContentType: src.ContentType, ETagValue: src.ETagValue, Meta: src.Meta, Xattrs: src.Xattrs,
		Retain: src.Retain, Null: versions.ID(suffix) == versions.NullVersion, Imported: true}, suffix, nil
}

// checkSettings refuses a version of which its bucket would lose something.
func checkSettings(v *control.Versioning, in types.NewVersion, node *object.Inode) error {
	switch {
	case v == nil && (in.Marker || in.Noncurrent || !node.Null):
		return object.Errorf(object.KindInvalid, "the bucket has no versions: enable its versioning first")
	case node.Retain.Holds(0, false) && (v == nil || !v.Locks):
		return object.Errorf(object.KindInvalid, "the version is locked, but the bucket has no object lock: enable that first")
	}
	return nil
}

func errNotCurrent() error {
	return object.Errorf(object.KindPrecondition, "the key's current file is not the one that the version is to replace")
}

// checkKey refuses a version that has no place in its key's history, before its body is read. The commit
// checks the current file again. Of two concurrent versions with one ID, listings show one.
func (svc *Service) checkKey(ctx context.Context, bucket string, root object.InodeID, v *control.Versioning, in types.NewVersion, suffix string) error {
	current, err := svc.Paths.StatKey(ctx, bucket, in.Key)
	if err := types.IgnoreNotFound(err); err != nil {
		return err
	}
	id, isAlias := versions.ID(suffix), in.ID != versions.Unalias(in.ID)
	replacesNull := !in.Noncurrent && id == versions.NullVersion && (v == nil || !v.Enabled())
	if v != nil {
		k, err := svc.Versions.Find(ctx, root, in.Key, id)
		if err != nil {
			return err
		}
		// A version under an alias gets the ID itself once the current file is replaced.
		mayShareID := isAlias && current != nil && !current.Retain.Holds(svc.Cluster.Earliest().UnixNano(), false) && !member.AwaitsRetention(v, current)
		if !replacesNull && (k != nil || current != nil && versions.ID(versions.NameOf(v, current)) == id && !mayShareID) {
			return object.Errorf(object.KindExists, "the key already has the version %s", id)
		}
	}
	born, _, _ := versions.ParseName(suffix)
	switch {
	case in.Noncurrent || current == nil && in.Replaces == 0:
	case current == nil || current.Version != in.Replaces:
		return errNotCurrent()
	case born <= current.Btime && !(replacesNull && (v == nil || versions.ID(versions.NameOf(v, current)) == id)):
		return object.Errorf(object.KindPrecondition, "the key's current file is younger than the version, which can therefore only be a noncurrent one")
	}
	return nil
}

// importedBody returns the body of a regular file, which completes put once it is stored.
func importedBody(in types.NewVersion, put *namespace.Put, data io.Reader) (b *pipeline.Body, err error) {
	b = &pipeline.Body{Data: data, Size: put.Node.Size, Limit: object.MaxFileSize, Describe: func(*content.Received) {}}
	if in.Inode.SSE != nil {
		b.Encryption = &types.Encryption{}
	}
	if in.Sparse {
		if b.Sparse, err = content.NewSparse(put.Node.Size, in.Data); err != nil {
			return nil, err
		}
		b.Size = b.Sparse.Bytes()
		return b, nil
	}
	etag := func() string { return put.Node.ETagValue }
	if etag() == "" {
		b.Data, etag = content.HashMD5(data)
	}
	b.Describe = func(rc *content.Received) { put.Node.ETagValue, put.Node.SHA256 = etag(), rc.SHA256 }
	return b, nil
}
