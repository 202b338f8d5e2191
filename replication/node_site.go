package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// Site describes the cluster's part in mirrors of all buckets.
func (n *Node) Site(ctx context.Context) (api.Site, error) { return n.mirrors.Site(ctx) }

// ChangeSite changes that part.
func (n *Node) ChangeSite(ctx context.Context, change api.SiteChange) error {
	return n.mirrors.ChangeSite(ctx, mutationOf(ctx), change)
}

// OtherSite asks the target of the mirror of all buckets for its state.
func (n *Node) OtherSite(ctx context.Context) (api.OtherSite, error) { return n.mirrors.OtherSite(ctx) }

// IsAcceptedSite reports whether a user is that of the site whose buckets the cluster accepts, and a bucket,
// unless it is "", has come from there.
func (n *Node) IsAcceptedSite(ctx context.Context, user, bucket string) (bool, error) {
	return n.mirrors.IsAccepted(ctx, user, bucket)
}

// ReceiveSiteMessage answers a message from that site.
func (n *Node) ReceiveSiteMessage(ctx context.Context, message []byte) ([]byte, error) {
	return n.mirrors.ReceiveSite(ctx, message)
}

// ReceivedConfiguration returns a sealed configuration that it has sent.
func (n *Node) ReceivedConfiguration(ctx context.Context, id uint64) ([]byte, error) {
	return n.mirrors.ReceivedConfiguration(ctx, id)
}

// Configuration returns the cluster's configuration as JSON, without its secrets.
func (n *Node) Configuration(ctx context.Context) ([]byte, error) {
	d, err := n.mirrors.Configuration(ctx)
	if err != nil {
		return nil, err
	}
	d.HideSecrets()
	return d.JSON(), nil
}

// SealedConfiguration returns it with the secrets that a user may take away, sealed for a public key, or
// for "" the cluster's.
func (n *Node) SealedConfiguration(ctx context.Context, key, user string) ([]byte, error) {
	return n.mirrors.SealedConfiguration(ctx, key, user)
}
