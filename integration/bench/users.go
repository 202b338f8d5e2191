package main

import (
	"context"
	"net/http"
	"os"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// setup says who uses a deployment, and in what buckets. The zero value is anonymous access to
// buckets without settings.
type setup struct {
	auth            bool
	objects, mounts harness.Bucket
}

// setupOf returns the quick form's setup: root in plain buckets, or else tenants.
func setupOf(root bool) setup {
	if root {
		return setup{auth: true}
	}
	return setup{auth: true, objects: harness.Tenancy(), mounts: harness.Tenancy()}
}

// createBuckets creates buckets, and records the key of their clients.
func (d *deployment) createBuckets(ctx context.Context, b harness.Bucket, names ...string) (api.Credentials, error) {
	key, err := d.Nodes[0].CreateBuckets(ctx, b, names...)
	d.keys[names[0]] = key
	return key, err
}

// credentialFlags returns the flags with which a mount of a bucket authenticates.
func (d *deployment) credentialFlags(bucket string) ([]string, error) {
	if !d.auth {
		return nil, nil
	}
	path := filepath.Join(d.dir, bucket+".credentials")
	return []string{"--credentials-file", path}, os.WriteFile(path, []byte(d.keys[bucket].Text()), 0o600)
}

// authorize returns the function that adds the key of a bucket's clients to a REST request, or nil.
func (d *deployment) authorize(bucket string) func(*http.Request) error {
	if !d.auth {
		return nil
	}
	return d.keys[bucket].Authorize()
}

// shareWithS3 lets the user of the S3 lines write to a target's mounted bucket.
func (c *comparison) shareWithS3(t *target) error {
	if !t.nodes.objects.Tenant {
		return nil
	}
	client, err := t.nodes.Client(0, api.ClientOptions{})
	if err != nil {
		return err
	}
	defer client.Close()
	return client.Grant(c.ctx, "names", api.Grant{Bucket: api.Name(t.bucket), Role: "write"})
}
