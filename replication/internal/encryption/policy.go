// Package encryption decides which key encrypts a new content: the cluster's, the client's own, or
// none. Package content applies it.
package encryption

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/sse"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Policy is safe for concurrent use.
type Policy struct {
	Cluster *cluster.Member
	Coord   *coord.Coordinator
	Peers   *peers.Tracker
	Content *content.Store
	Paths   *paths.Resolver
	Keys    *sse.File
}

// asked is the cover that a request wants, once all nodes can read it.
func (pol *Policy) asked(ctx context.Context, e *types.Encryption) (*content.Cipher, error) {
	if e.Key != nil && len(e.Key) != sse.KeySize {
		return nil, object.Errorf(object.KindInvalid, "the encryption key has %d bytes: give %d", len(e.Key), sse.KeySize)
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
		if err := pol.Set(ctx, coord.Mutation{}, 0, false); err != nil {
			return nil, err
		}
	}
	if e.Key != nil {
		return content.CustomerCipher(e.Key), nil
	}
	return pol.Content.ClusterCipher()
}

// ForInode is the cover of what is written to a file, or made in a directory. It costs nothing while the cluster has no encrypted bucket.
func (pol *Policy) ForInode(ctx context.Context, id object.InodeID) (*content.Cipher, error) {
	if s := pol.Cluster.State(); s == nil || !s.Encrypts(0) {
		return nil, nil
	}
	i, err := pol.Coord.GetAttr(ctx, id)
	if err != nil {
		return nil, types.IgnoreStale(err) // who writes to it hears of that
	}
	return pol.coverOf(i)
}

// RefuseCustomerKey refuses to cut a file whose client keeps the key: it would be a door through which one can destroy, and not write.
func (pol *Policy) RefuseCustomerKey(ctx context.Context, id object.InodeID) error {
	if s := pol.Cluster.State(); s == nil || !s.Encrypts(0) {
		return nil
	}
	i, err := pol.Coord.GetAttr(ctx, id)
	if err == nil && i.SSE.Customer() {
		return content.ErrCustomer()
	}
	return types.IgnoreStale(err)
}

func (pol *Policy) coverOf(i *object.Inode) (*content.Cipher, error) {
	switch {
	case i.SSE.Customer():
		return nil, content.ErrCustomer()
	case i.SSE != nil, pol.Cluster.State().Encrypts(i.Home()) && i.Home() != 0:
		return pol.Content.ClusterCipher()
	}
	return nil, nil
}

// ForObject is the cover of an object that a request puts into a bucket.
func (pol *Policy) ForObject(ctx context.Context, bucket string, e *types.Encryption) (*content.Cipher, error) {
	if e != nil {
		return pol.asked(ctx, e)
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

// Set sets that of a bucket, or lets clients ask for encryption (bucket 0), and waits until nobody goes by what was before.
func (pol *Policy) Set(ctx context.Context, mut coord.Mutation, root object.InodeID, off bool) error {
	err := pol.Coord.Administer(ctx, mut, "set encryption", &control.Command{SetEncryption: &control.SetEncryption{Bucket: root, Off: off}})
	if err == nil {
		err = pol.Cluster.AwaitState(ctx, func(s *control.State) bool { return s.Encrypts(root) == !off })
	}
	if err == nil {
		err = pol.Peers.AwaitSettings(ctx)
	}
	return err
}

// Reencryption is a copy that cannot share its source's data.
type Reencryption struct{ Cipher *content.Cipher }

// ForCopy tells whether a copy has to be written anew, and how; nil: it shares what its source has.
func (pol *Policy) ForCopy(ctx context.Context, src *object.Inode, bucket string, o types.CopyOptions) (*Reencryption, error) {
	c, err := pol.ForObject(ctx, bucket, o.Encryption)
	if err != nil || c == nil && !src.SSE.Customer() || c != nil && !c.Record.Customer() && src.SSE != nil && !src.SSE.Customer() && !o.Reencrypt {
		return nil, err
	}
	return &Reencryption{c}, nil
}
