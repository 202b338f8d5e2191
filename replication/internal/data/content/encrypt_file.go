package content

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// IsUnencrypted reports whether an inode is a file that may have unencrypted data.
func IsUnencrypted(n *object.Inode) bool { return n.Type == object.TypeRegular && n.SSE == nil }

// EncryptFile encrypts a file or a draft with the cluster's key. It returns KindConflict if that is written
// meanwhile.
func (store *Store) EncryptFile(ctx context.Context, mut txn.Mutation, id object.InodeID) error {
	c, err := store.ClusterCipher()
	if err != nil {
		return err
	}
	file, err := store.OpenInode(ctx, id)
	if err != nil {
		return err
	}
	defer file.Close()
	body, err := store.Reencrypt(ctx, file, id, c)
	if err != nil {
		return err
	}
	op := &namespace.Encrypt{Inode: id, Version: file.Inode().Version, Body: body, SSE: c.SSE()}
	r, err := store.Coord.Commit(ctx, mut, id.Partition(), &namespace.Command{Encrypt: op})
	store.FinishStaged(id.Partition(), body, r, err)
	return err
}
