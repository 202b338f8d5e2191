package main

import (
	"context"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// errNoMatch is the error for an argument that names nothing in the store.
func errNoMatch(at location) error {
	return advise(object.Errorf(object.KindNotFound, "%s: no such object or directory", at), "'bucketdb ls %s' lists the bucket's contents.", at.bucket)
}

// probeDir reports whether at is a directory, and whether anything is in it.
func probeDir(ctx context.Context, client *api.Client, at location) (exists, filled bool, err error) {
	dir := at.under("")
	for o := (api.ListOptions{Prefix: dir.key, Limit: 2}); ; {
		page, err := client.List(ctx, dir.bucket, o)
		if err != nil {
			return false, false, err
		}
		for _, obj := range page.Objects {
			if exists = true; string(obj.Key) != dir.key {
				return true, true, nil
			}
		}
		if o.Cursor = page.Cursor; o.Cursor == "" {
			return exists || dir.key == "", false, nil
		}
	}
}

// orDirectory replaces a "not found" about at by the real cause if at is a directory. Any other
// error, and nil, is returned as it is.
func orDirectory(ctx context.Context, client *api.Client, at location, err error, advice string) error {
	if !object.IsKind(err, object.KindNotFound) {
		return err
	}
	switch isDir, _, probeErr := probeDir(ctx, client, at); {
	case probeErr != nil && !object.IsKind(probeErr, object.KindPermission):
		return probeErr
	case isDir:
		return errIsDirectory(at, advice)
	}
	return err
}

func errIsDirectory(at location, advice string) error {
	return advise(object.Errorf(object.KindIsDirectory, "%s is a directory", at), "%s", advice)
}
