package harness

import (
	"context"
	"errors"
	"slices"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// RequireAuth makes nodes that are not started yet ask for credentials. Their clients are root,
// unless their options say otherwise.
func RequireAuth(nodes ...*Node) {
	root := api.NewCredentials()
	for _, n := range nodes {
		n.Root = root
		n.Env = append(slices.Clone(n.Env), "BUCKETDB_ROOT_USER="+root.AccessKey, "BUCKETDB_ROOT_PASSWORD="+root.SecretKey)
	}
}

func (n *Node) asRoot(o api.ClientOptions) api.ClientOptions {
	if o.Authorize == nil && n.Root.AccessKey != "" {
		o.Authorize = n.Root.Authorize()
	}
	if o.RootCAs == nil {
		o.RootCAs = n.RootCAs
	}
	return o
}

// Bucket describes how a bucket is deployed.
type Bucket struct {
	Quota, Versioning bool
	// Tenant means that its clients have the write role in it alone. Otherwise they are root.
	Tenant bool
}

// Tenancy is the usual deployment: a user of a bucket that has a quota and versioning.
func Tenancy() Bucket { return Bucket{Quota: true, Versioning: true, Tenant: true} }

// CreateBuckets creates buckets, and returns the key of their clients. A tenant is a new user, who
// has the name of the first bucket.
func (n *Node) CreateBuckets(ctx context.Context, b Bucket, names ...string) (api.Credentials, error) {
	c, err := n.Client(api.ClientOptions{})
	if err != nil {
		return api.Credentials{}, err
	}
	defer c.Close()
	for _, name := range names {
		_, err := c.CreateBucket(ctx, name, "")
		if err == nil && b.Quota {
			_, err = c.SetQuota(ctx, name, api.Quota{Bytes: 100 << 30, Files: 10_000_000})
		}
		if err == nil && b.Versioning {
			_, err = c.SetVersioning(ctx, name, true)
		}
		if err != nil {
			return api.Credentials{}, err
		}
	}
	if !b.Tenant {
		return n.Root, nil
	}
	err = c.AddUser(ctx, names[0])
	for _, name := range names {
		err = errors.Join(err, c.Grant(ctx, names[0], api.Grant{Bucket: api.Name(name), Role: "write"}))
	}
	if err != nil {
		return api.Credentials{}, err
	}
	return c.AddKey(ctx, names[0], "")
}
