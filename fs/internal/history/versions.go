package history

import (
	"context"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// VersionsDir is an unlisted directory in every directory, holding noncurrent versions as
// .versions/NAME/TIME-ID. A real entry of that name takes precedence.
const VersionsDir = ".versions"

// versionTime formats the time, in UTC, at which a version got its name, so that names sort by it.
const versionTime = "20060102T150405.000000000Z"

// Versions reads the noncurrent versions of files. It is safe for concurrent use.
type Versions struct {
	Backend cluster.Backend
	// Drain commits the queued calls, which may make versions.
	Drain func(context.Context) error
}

// VersionPath is a location inside .versions.
type VersionPath struct {
	Dir     object.InodeID // the parent of .versions
	Name    string         // a file that has versions; "" for .versions itself
	Version string         // one version; "" for the directory of all
}

func (v *Versions) files(ctx context.Context, dir object.InodeID, cursor string, limit int) ([]object.DirEntry, string, error) {
	if err := v.Drain(ctx); err != nil {
		return nil, "", err
	}
	return v.Backend.EarlierFiles(ctx, dir, cursor, limit)
}

// Find returns the inode at a path, or KindNotFound.
func (v *Versions) Find(ctx context.Context, p VersionPath) (object.InodeID, error) {
	missing := object.Errorf(object.KindNotFound, "there is no such version")
	switch {
	case p.Name == "":
		_, _, err := v.files(ctx, p.Dir, "", 1)
		return p.Dir, err
	case p.Version == "":
		list, _, err := v.Backend.EarlierVersions(ctx, p.Dir, p.Name, "", 1)
		if err == nil && len(list) == 0 {
			err = missing
		}
		return p.Dir, err
	}
	_, id, _ := strings.Cut(p.Version, "-")
	if id == "" {
		return 0, missing
	}
	n, err := v.Backend.EarlierVersion(ctx, p.Dir, p.Name, id)
	if err == nil && versionName(n, id) != p.Version {
		err = missing
	}
	if err != nil {
		return 0, err
	}
	return n.ID, nil
}

// versionName returns the file name of a version.
func versionName(n *object.Inode, id string) string {
	return time.Unix(0, n.Btime).UTC().Format(versionTime) + "-" + id
}

// ReadDir returns one page of a directory, without attributes.
func (v *Versions) ReadDir(ctx context.Context, p VersionPath, cursor string, limit int) (shown []object.DirEntry, next string, err error) {
	var all []object.DirEntry
	if p.Name == "" {
		all, next, err = v.files(ctx, p.Dir, cursor, limit)
	} else {
		all, next, err = v.Backend.EarlierVersions(ctx, p.Dir, p.Name, cursor, limit)
	}
	for _, e := range all {
		entry := object.DirEntry{Dentry: object.Dentry{Name: e.Name, Type: object.TypeDirectory}}
		if p.Name != "" {
			entry.Name, entry.Type = versionName(e.Attr, e.Name), e.Attr.Type
		}
		if cluster.IsLegalName(entry.Name) {
			shown = append(shown, entry)
		}
	}
	return shown, next, err
}
