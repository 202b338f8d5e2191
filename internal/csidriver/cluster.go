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
	for name := range strings.SplitSeq(v.id(), "/") { // Resolve would need a role on all buckets
		n, err := client.Lookup(ctx, dir, name)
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
