//go:build linux

package csidriver

import (
	"context"
	"fmt"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Dial returns a new client of the cluster. With nil credentials it is anonymous.
type Dial func(*api.Credentials) (*api.Client, error)

// credentials reads the Secret of a request; nil if there is none.
func credentials(secrets map[string]string) (*api.Credentials, error) {
	if len(secrets) == 0 {
		return nil, nil
	}
	// A Secret made from a file usually ends in a newline.
	c := api.Credentials{
		AccessKey: strings.TrimSpace(secrets["access_key"]),
		SecretKey: strings.TrimSpace(secrets["secret_key"]),
	}
	if c.AccessKey == "" || c.SecretKey == "" {
		return nil, invalid("the Secret needs the keys access_key and secret_key")
	}
	return &c, nil
}

// client connects with the Secret of a request. The caller closes the result.
func (dial Dial) client(secrets map[string]string) (*api.Client, error) {
	c, err := credentials(secrets)
	if err != nil {
		return nil, err
	}
	return dial(c)
}

// find returns an error unless the volume exists and the Secret gives access to it.
func (dial Dial) find(ctx context.Context, v volume, secrets map[string]string) error {
	client, err := dial.client(secrets)
	if err != nil {
		return err
	}
	defer client.Close()
	dir := object.RootInode
	names := strings.Split(v.id(), "/")
	for i, name := range names { // Resolve would need a role on all buckets
		n, err := client.Lookup(ctx, dir, name)
		if i == 1 && name == api.SnapshotsDir && len(names) > 2 && object.IsKind(err, object.KindNotFound) {
			if err = findInSnapshot(ctx, client, v.bucket, names[2], names[3:]); err == nil {
				return nil
			}
		}
		if err == nil && !n.IsDir() {
			err = object.Errorf(object.KindNotDirectory, "%q is not a directory", name)
		}
		if err != nil {
			return fmt.Errorf("the volume %s: %w", v.id(), err)
		}
		dir = n.ID
	}
	return nil
}

// findInSnapshot returns an error unless a snapshot has the directory with these names on its path.
func findInSnapshot(ctx context.Context, client *api.Client, bucket, snapshot string, names []string) error {
	r, err := client.OpenSnapshot(ctx, bucket, snapshot)
	if err == nil {
		_, err = r.GetAttr(ctx, strings.Join(append(names, ""), "/"))
	}
	return err
}
