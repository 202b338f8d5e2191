package history

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A mount addresses directories by inode ID, but versions are stored by key. This file translates.

// locate returns the bucket and key of a name in dir, or KindNotFound if the bucket was never
// versioned.
func (svc *Service) locate(ctx context.Context, dir object.InodeID, name string) (bucket string, p *paths.Location, err error) {
	if err := svc.Paths.RecallClaim(ctx, dir); err != nil { // queued changes make versions
		return "", nil, err
	}
	err = svc.Coord.Retry(ctx, func() error {
		if p, err = svc.Paths.LocateVersioned(ctx, dir, name); err != nil {
			return err
		}
		if p == nil {
			return object.Errorf(object.KindNotFound,
				"the directory is not in a versioned bucket: enable versioning with bucketdb bucket versioning BUCKET on")
		}
		bucket, err = svc.Paths.DirName(ctx, object.RootInode, p.Bucket)
		return err
	})
	return bucket, p, err
}

// FilesWithVersions lists, by name, the files of dir that have noncurrent versions, including deleted
// files. Each entry has the inode of the newest such version. Pass next as after to continue; it is
// "" at the end. It returns KindNotFound if the bucket was never versioned.
func (svc *Service) FilesWithVersions(
	ctx context.Context, dir object.InodeID, after string, limit int,
) (list []object.DirEntry, next string, err error) {
	bucket, p, err := svc.locate(ctx, dir, "")
	if err != nil {
		return nil, "", err
	}
	from := ""
	if after != "" {
		from = after + "\x00\xff"
	}
	for seen := after; ; {
		var stored []string
		err := svc.Coord.Retry(ctx, func() error {
			at, err := svc.Versions.Locate(ctx, p.Bucket, p.Key, "")
			if stored = nil; err != nil || !at.Found() {
				return err
			}
			_, _, stored, err = svc.Paths.WithVersions().ReadEntries(ctx, nil, at.Parent, paths.Names{From: from, Limit: types.DefaultListLimit}, false, false)
			if object.IsKind(err, object.KindStale) {
				return nil // the directory was removed with its last version
			}
			return err
		})
		if err != nil {
			return nil, "", err
		}
		for _, s := range stored {
			name, version, _ := strings.Cut(s, "\x00") // a directory has no version suffix
			_, kind, ok := versions.ParseName(version)
			if k := (versions.Noncurrent{Kind: kind}); !ok || k.IsMarker() || name == seen {
				continue
			}
			versions, _, err := svc.listNoncurrent(ctx, bucket, p.Key+name, "", 1)
			if err != nil {
				return nil, "", err
			}
			if seen = name; len(versions) > 0 {
				list = append(list, object.DirEntry{Dentry: object.Dentry{Name: name, Inode: versions[0].Inode.ID,
					Type: object.TypeRegular}})
			}
			if len(list) == limit {
				return list, name, nil
			}
		}
		if len(stored) < types.DefaultListLimit {
			return list, "", nil
		}
		from = stored[len(stored)-1] + "\x00"
		if name, _, _ := strings.Cut(from, "\x00"); name == seen {
			from = name + "\x00\xff" // skip its other versions, which may be many
		}
	}
}

// NoncurrentVersions lists a file's noncurrent versions, newest first, as entries named by version ID
// and with Attr set. Paging and errors are as for FilesWithVersions.
func (svc *Service) NoncurrentVersions(
	ctx context.Context, dir object.InodeID, name, after string, limit int,
) (list []object.DirEntry, next string, err error) {
	bucket, p, err := svc.locate(ctx, dir, name)
	if err != nil {
		return nil, "", err
	}
	versions, next, err := svc.listNoncurrent(ctx, bucket, p.Key, after, limit)
	for _, v := range versions {
		list = append(list, object.DirEntry{Dentry: object.Dentry{Name: v.ID, Inode: v.Inode.ID,
			Type: v.Inode.Type}, Attr: v.Inode})
	}
	return list, next, err
}

// NoncurrentVersion returns one of NoncurrentVersions by ID, or KindNotFound.
func (svc *Service) NoncurrentVersion(ctx context.Context, dir object.InodeID, name, id string) (*object.Inode, error) {
	bucket, p, err := svc.locate(ctx, dir, name)
	if err != nil {
		return nil, err
	}
	stored, err := svc.storedIn(ctx, bucket, p.Bucket)
	if err != nil {
		return nil, err
	}
	k, n, err := stored.FindNoncurrent(ctx, p.Key, id)
	if err == nil && (n == nil || k.IsMarker() || id == "") {
		return nil, types.ErrNoVersion()
	}
	return n, err
}

// listNoncurrent returns up to limit noncurrent versions of a key, without delete markers.
func (svc *Service) listNoncurrent(
	ctx context.Context, bucket, key, after string, limit int,
) (list []Version, next string, err error) {
	o := VersionOptions{Prefix: key, Delimiter: "/", Limit: limit}
	for next = after; ; {
		if next != "" {
			o.After, o.AfterID = key, next
		}
		page, err := svc.List(ctx, bucket, o)
		if err != nil {
			return nil, "", err
		}
		for _, v := range page.Versions {
			if v.Key == key && !v.Latest && !v.Marker {
				list = append(list, v)
			}
		}
		if next = ""; page.Next == key {
			next = page.NextID
		}
		if len(list) > 0 || next == "" {
			return list, next, nil
		}
	}
}
