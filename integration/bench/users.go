package main

import (
	"context"
	"os"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// bucketsOf returns the plain buckets of root, or else those of tenants.
func (o options) bucketsOf(root bool) harness.Bucket {
	if root {
		return harness.Bucket{}
	}
	tenancy := harness.Tenancy()
	tenancy.Versioning = o.versioning
	return tenancy
}

// bucketKey returns the key of a bucket's clients, and creates both if they are missing.
func (d *deployment) bucketKey(ctx context.Context, settings harness.Bucket, name string) (key api.Credentials, err error) {
	key, found := d.keys[name]
	if !found {
		key, err = d.Nodes[0].CreateBuckets(ctx, settings, name)
		d.keys[name] = key
	}
	return key, err
}

// credentialFlags is bucketKey for a command line.
func (d *deployment) credentialFlags(ctx context.Context, settings harness.Bucket, bucket string) ([]string, error) {
	key, err := d.bucketKey(ctx, settings, bucket)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(d.dir, bucket+".credentials")
	return []string{"--credentials-file", path}, os.WriteFile(path, []byte(key.Text()), 0o600)
}

// shareWithS3 lets the user of the S3 lines write to a target's mounted bucket.
func (b *bench) shareWithS3(t *target) error {
	if !t.nodes.buckets.Tenant {
		return nil
	}
	client, err := t.nodes.Client(0, api.ClientOptions{})
	if err != nil {
		return err
	}
	defer client.Close()
	return client.Grant(b.ctx, s3Bucket, api.Grant{Bucket: api.Name(t.bucket), Role: "write"})
}
