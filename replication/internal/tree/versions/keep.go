// Package versions stores and finds noncurrent versions. They are files in a hidden directory of their
// bucket, where package pipeline puts them when a key loses its file. See ../DESIGN.md, "Versions".
package versions

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Store is safe for concurrent use.
type Store struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Content    *content.Store
	Paths      *paths.Resolver
	Quota      *quota.Enforcer
	Dentries   *dentries.Editor
}

// dropNull removes a superseded null version. If that fails, listings hide it.
func (vs *Store) dropNull(ctx context.Context, mut txn.Mutation, p *paths.Location) {
	k, err := vs.FindNull(ctx, p.Bucket, p.Key)
	if k != nil {
		err = types.IgnoreNotFound(vs.Drop(ctx, mut, p.Bucket, p.Key, k.Name))
	}
	vs.Background.LogFailure("removing a superseded null version", err)
}

// Drop permanently removes a noncurrent version, unless it is locked. It returns KindNotFound if
// the version does not exist or has just been restored.
func (vs *Store) Drop(ctx context.Context, mut txn.Mutation, root object.InodeID, key, name string) error {
	mut = txn.Mutation{BypassGovernance: mut.BypassGovernance, InVersions: true}
	return vs.Coord.Retry(ctx, func() error {
		at, err := vs.Locate(ctx, root, key, name)
		if err == nil && !at.Found() {
			err = types.ErrNoVersion()
		}
		if err != nil {
			return err
		}
		current, _, err := vs.Paths.InodeAt(ctx, &at)
		if err == nil && current == nil { // missing or dangling
			_, err = vs.Dentries.Unlink(ctx, mut, &at, namespace.Cond{})
		} else if err == nil {
			err = vs.dropAt(ctx, mut, &at, current)
		}
		return err
	})
}

// dropAt permanently removes the version i at a location, unless it is locked. Other links remain.
func (vs *Store) dropAt(ctx context.Context, mut txn.Mutation, at *paths.Location, i *object.Inode) error {
	_, err := vs.Coord.Transact(ctx, mut, txn.Transaction{
		Operations: []txn.Operation{{Partition: i.ID.Partition(),
			Do: namespace.Half{Hold: &namespace.Hold{Inode: i.ID, Final: true, Bypass: mut.BypassGovernance,
				Version: vs.Dentries.CountsVersion(mut)}}}},
		Decider: at.Dir.Partition(),
		Via:     at.Via,
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{Unlink: &namespace.Unlink{Dir: at.Dir, Name: at.Name, Inode: i.ID, Cascade: at.Ancestors}}
		},
	})
	return err
}

// AddDeleteMarker adds a delete marker to a key and returns its ID, or "" in an unversioned bucket.
// A quota never blocks a deletion, so the marker may exceed it. If nothing was deleted and the
// quota is full, no marker is added. Since formats.VersionEdits, package pipeline adds all markers.
func (vs *Store) AddDeleteMarker(ctx context.Context, mut txn.Mutation, bucket, key string, deleted bool) (string, error) {
	if strings.HasSuffix(key, "/") || !deleted && paths.CheckKey(key, true) != nil {
		return "", nil
	}
	_, root, err := vs.Paths.Root(ctx, bucket)
	v := vs.Cluster.Versioning(root)
	if err != nil || v == nil {
		return "", err
	}
	p, kind := paths.Location{Bucket: root, Key: key}, byte(KindMarker)
	if !v.Enabled() {
		kind = KindNullMarker
		vs.dropNull(ctx, mut, &p)
	}
	if !deleted {
		done, err := vs.Quota.Charge(ctx, quota.Growth{In: root, Usage: namespace.Usage{Inodes: 1}})
		if object.IsKind(err, object.KindQuota) {
			return "", nil
		} else if err != nil {
			return "", err
		}
		defer done()
	}
	latest, err := vs.latestTime(ctx, &p, v)
	if err != nil {
		return "", err
	}
	name := FormatName(max(vs.Cluster.Now().UnixNano(), latest+1), kind)
	mut = txn.Mutation{InVersions: true}
	err = vs.Coord.Retry(ctx, func() error {
		at, err := vs.Locate(ctx, root, key, name)
		if err != nil {
			return err
		}
		_, err = vs.Dentries.WithParents(ctx, mut, &at, vs.Coord.RandomPartition(), func() (*namespace.Result, error) {
			return vs.Dentries.Put(ctx, mut, &at,
				&namespace.Put{Dir: at.Dir, Name: at.Name, Node: dentries.NewInode(object.TypeRegular, types.NewNode{Mode: 0o444}, vs.Cluster.Now())})
		})
		return err
	})
	return ID(name), err
}
