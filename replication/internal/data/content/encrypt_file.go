package content

import (
	"bytes"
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

// EncryptInPlace encrypts a file run by run, beside its writers. It returns KindPrecondition if the file
// needs another call. See DESIGN.md, "Files that enter an encrypted bucket".
func (store *Store) EncryptInPlace(ctx context.Context, id object.InodeID) error {
	c, err := store.ClusterCipher()
	if err != nil {
		return err
	}
	if _, err := store.encryptExtents(ctx, id, c); err != nil {
		return err
	}
	if err := store.markEncrypted(ctx, id, c); err != nil {
		return err
	}
	found, err := store.encryptExtents(ctx, id, c)
	if found && err == nil {
		return object.Errorf(object.KindPrecondition, "a write that was in flight has brought more plaintext")
	}
	return err
}

// encryptExtents makes one pass through a file, and reports whether it found plaintext.
func (store *Store) encryptExtents(ctx context.Context, id object.InodeID, c *Cipher) (found bool, _ error) {
	plaintext := func(_ *object.Inode, e object.Extent) int64 {
		if e.Cipher != nil {
			return 0
		}
		found = true
		return 2 * e.Length // so that small writes between them do not end the run
	}
	var err, overtaken error
	for off := int64(0); off >= 0; {
		off, err = store.rewriteFrom(ctx, id, off, c, plaintext)
		if object.IsKind(err, object.KindPrecondition) {
			overtaken = err
		} else if err != nil {
			return found, err
		}
	}
	return found, overtaken
}

// markEncrypted encrypts a file's inline content, and has its partition refuse plaintext for it.
func (store *Store) markEncrypted(ctx context.Context, id object.InodeID, c *Cipher) error {
	r, err := store.OpenInode(ctx, id)
	if err != nil {
		return err
	}
	defer r.Close()
	if !IsUnencrypted(r.inode) {
		return nil
	}
	op := &namespace.Encrypt{Inode: id, Version: r.inode.Version, SSE: c.SSE(), InPlace: true}
	if r.inode.Inline {
		op.Body = c.encryptSmall(bytes.Clone(r.Inline))
		op.Body.Size = r.inode.Size // it may end in a hole
	}
	_, err = store.Coord.Apply(ctx, id.Partition(), &namespace.Command{Encrypt: op})
	return err
}
