// Package encryption decides which key encrypts new content: the cluster key, a customer key, or
// none. Package content applies it; see ../content/DESIGN.md, "Encryption".
package encryption

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Policy is safe for concurrent use.
type Policy struct {
	Cluster *member.Member
	Coord   *txn.Coordinator
	Peers   *peers.Tracker
	Content *content.Store
	Paths   *paths.Resolver
	Keys    *sse.File
}

// ForInode returns the cipher for writes to a file or new files in a directory, or nil for none. It
// reads no inode while the cluster does not use encryption.
func (pol *Policy) ForInode(ctx context.Context, id object.InodeID) (*content.Cipher, error) {
	if err := pol.Coord.ConfirmSettingsIn(ctx, id.Partition()); err != nil {
		return nil, err
	}
	if s := pol.Cluster.State(); s == nil || !s.Encrypts(0) {
		return nil, nil
	}
	i, err := pol.Coord.GetAttr(ctx, id)
	if err != nil {
		return nil, types.IgnoreStale(err) // the write itself reports it
	}
	return pol.cipherOf(i)
}

// RefuseCustomerKey rejects a file that has a customer key. Truncation and hole punching call it,
// so that a client that cannot write the file cannot destroy its data either.
func (pol *Policy) RefuseCustomerKey(ctx context.Context, id object.InodeID) error {
	if s := pol.Cluster.State(); s == nil || !s.Encrypts(0) {
		return nil
	}
	i, err := pol.Coord.GetAttr(ctx, id)
	if err == nil && i.SSE.Customer() {
		return content.ErrCustomerKeyRequired()
	}
	return types.IgnoreStale(err)
}

func (pol *Policy) cipherOf(i *object.Inode) (*content.Cipher, error) {
	switch {
	case i.SSE.Customer():
		return nil, content.ErrCustomerKeyRequired()
	case i.SSE != nil, pol.Cluster.IsInEncryptedBucket(i):
		return pol.Content.ClusterCipher()
	}
	return nil, nil
}

// ForObject returns the cipher for a new object in a bucket, or nil for none.
func (pol *Policy) ForObject(ctx context.Context, bucket string, e *types.Encryption) (*content.Cipher, error) {
	if e != nil {
		return pol.forRequest(ctx, e)
	}
	if err := pol.Coord.ConfirmSettings(ctx); err != nil {
		return nil, err
	}
	if s := pol.Cluster.State(); s == nil || !s.Encrypts(0) {
		return nil, nil
	}
	_, root, err := pol.Paths.Root(ctx, bucket)
	if err != nil || !pol.Cluster.State().Encrypts(root) {
		return nil, err
	}
	return pol.Content.ClusterCipher()
}

// forRequest returns the cipher that a request asks for, once all nodes can read its output.
func (pol *Policy) forRequest(ctx context.Context, e *types.Encryption) (*content.Cipher, error) {
	if e.Key != nil && len(e.Key) != sse.KeySize {
		return nil, object.Errorf(object.KindInvalid, "the encryption key has %d bytes: it must have %d", len(e.Key), sse.KeySize)
	}
	if e.Key == nil {
		if _, err := pol.Keys.Current(); err != nil {
			return nil, err
		}
	}
	if s := pol.Cluster.State(); s == nil || !s.Encrypts(0) {
		if e.Key == nil {
			if err := pol.Peers.CheckEncryptionKey(ctx); err != nil {
				return nil, err
			}
		}
		if err := pol.Set(ctx, txn.Mutation{}, 0, false); err != nil {
			return nil, err
		}
	}
	if e.Key != nil {
		return content.CustomerCipher(e.Key), nil
	}
	return pol.Content.ClusterCipher()
}

// AllowCustomerKeys prepares the cluster for SSE-C objects, as the first request with such a key does.
func (pol *Policy) AllowCustomerKeys(ctx context.Context) error {
	if s := pol.Cluster.State(); s != nil && s.Encrypts(0) {
		return nil
	}
	return pol.Set(ctx, txn.Mutation{}, 0, false)
}

// Set turns a bucket's encryption on or off, and waits for the nodes to adopt the setting. Root 0
// lets clients request encryption.
func (pol *Policy) Set(ctx context.Context, mut txn.Mutation, root object.InodeID, off bool) error {
	err := pol.Coord.Administer(ctx, mut, "set encryption",
		&control.Command{SetEncryption: &control.SetEncryption{Bucket: root, Off: off}})
	if err == nil {
		err = pol.Coord.AwaitAdoption(ctx)
	}
	if err == nil {
		err = pol.Coord.AnnounceSettings(ctx)
	}
	if err == nil {
		err = pol.Peers.AwaitSettings(ctx)
	}
	return err
}

// Reencryption is a copy that cannot share its source's data.
type Reencryption struct{ Cipher *content.Cipher }

// ForCopy returns how to re-encrypt a copy, or nil if it can share the source's data.
func (pol *Policy) ForCopy(ctx context.Context, src *object.Inode, bucket string, o types.CopyOptions) (*Reencryption, error) {
	c, err := pol.ForObject(ctx, bucket, o.Encryption)
	if err != nil || c == nil && !src.SSE.Customer() ||
		c != nil && !c.Record.Customer() && src.SSE != nil && !src.SSE.Customer() && !o.Reencrypt {
		return nil, err
	}
	return &Reencryption{c}, nil
}
