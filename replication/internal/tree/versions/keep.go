// Package versions stores and finds noncurrent versions. They are files in a hidden directory of their
// bucket, where package pipeline puts them when a key loses its file. See ../DESIGN.md, "Versions".
package versions

import (
	"context"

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
			Do: namespace.Half{Hold: &namespace.Hold{Inode: i.ID, Final: true, Bypass: mut.BypassGovernance, Version: true}}}},
		Decider: at.Dir.Partition(),
		Via:     at.Via,
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{Unlink: &namespace.Unlink{Dir: at.Dir, Name: at.Name, Inode: i.ID, Cascade: at.Ancestors}}
		},
	})
	return err
}
