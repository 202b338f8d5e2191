// Package history lists and deletes the versions of objects, as S3 and the mount see them. Package
// versions stores them.
package history

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/notices"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/objects"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/rename"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Cluster  *cluster.Member
	Coord    *coord.Coordinator
	Paths    *paths.Resolver
	Listing  *listing.Service
	Notices  *notices.Notifier
	Dentries *dentries.Editor
	Versions *versions.Keeper
	Rename   *rename.Service
	Objects  *objects.Service
}

// Version is one version of an object.
type Version struct {
	Key    string
	ID     string
	Latest bool // what the key leads to, or the delete marker because of which it leads to nothing
	Marker bool // a delete marker
	Inode  *object.Inode
}

// VersionOptions select a page of the versions in a bucket.
type VersionOptions struct {
	Prefix    string
	Delimiter string // as in ListOptions
	// After is a key or a common prefix: what follows is behind it; with AfterID, an id or a page's NextID, behind that version of the key.
	After, AfterID string
	Limit          int
}

// VersionPage is a page of versions, by key, the latest of each first.
type VersionPage struct {
	Versions []Version
	Prefixes []string
	// Next and NextID are the After and AfterID of the next page; Next is "" at the end. NextID is no id of a version.
	Next, NextID string
}

// versionEntry is a version or a common prefix on its way into a page.
type versionEntry struct {
	key  string
	live *object.Inode // of what the key leads to
	kept *versions.Noncurrent
	attr *object.Inode // of kept
	// common: the key is a common prefix.
	common bool
}

// List lists the versions of a bucket's objects. In one that never kept any, each object has one, NullVersion. What
// changes while a page is put together may be in it as it was before or after; nothing that is there all the time is left out.
func (svc *Service) List(ctx context.Context, bucket string, o VersionOptions) (page VersionPage, err error) {
	if o.Limit <= 0 || o.Limit > types.MaxListLimit {
		o.Limit = types.DefaultListLimit
	}
	for {
		more, err := svc.versionsPage(ctx, bucket, &o, &page)
		if err != nil || !more || len(page.Versions)+len(page.Prefixes) > 0 {
			return page, object.WithOp(err, "list versions", bucket, o.Prefix)
		}
		o.After, o.AfterID = page.Next, page.NextID // all of it was hidden
	}
}

func (svc *Service) versionsPage(ctx context.Context, bucket string, o *VersionOptions, page *VersionPage) (more bool, err error) {
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err != nil {
		return false, err
	}
	// The objects first: one that is replaced meanwhile is then among the kept ones, too, and not in neither.
	var here *object.Inode // what o.After leads to
	if o.AfterID != "" {
		if here, err = svc.Paths.StatKey(ctx, bucket, o.After); err != nil && !object.IsKind(err, object.KindNotFound) {
			return false, err
		}
	}
	live, err := svc.Listing.List(ctx, bucket, types.ListOptions{Prefix: o.Prefix, Delimiter: o.Delimiter, After: o.After, Limit: o.Limit})
	if err != nil {
		return false, err
	}
	var older types.ListPage
	v := svc.Cluster.Versioning(root)
	if v == nil {
		v = &control.Versioning{Since: math.MaxInt64}
	} else if older, err = svc.keptPage(ctx, bucket, root, v, o, here); err != nil {
		return false, err
	}
	var all []versionEntry
	for _, ob := range live.Objects {
		all = append(all, versionEntry{key: ob.Key, live: ob.Inode})
	}
	for _, p := range live.Prefixes {
		all = append(all, versionEntry{key: p, common: true})
	}
	end := live.Next
	if older.Next != "" { // what lies behind it may have versions that are not here
		last, _, _ := strings.Cut(strings.TrimPrefix(older.Next, paths.VersionsDir+"/"), "\x00")
		if end == "" || last < end {
			end = last
		}
	}
	for _, ob := range older.Objects {
		key, name, _ := strings.Cut(strings.TrimPrefix(ob.Key, paths.VersionsDir+"/"), "\x00")
		born, kind, ok := versions.ParseName(name)
		if !ok {
			continue
		}
		e := versionEntry{key: key, kept: &versions.Noncurrent{Name: name, Inode: ob.Inode.ID, Born: born, Kind: kind}, attr: ob.Inode}
		if i := strings.Index(strings.TrimPrefix(key, o.Prefix), o.Delimiter); o.Delimiter != "" && i >= 0 {
			e = versionEntry{key: key[:len(o.Prefix)+i+len(o.Delimiter)], common: true}
		}
		all = append(all, e)
	}
	for _, p := range older.Prefixes {
		all = append(all, versionEntry{key: strings.TrimPrefix(p, paths.VersionsDir+"/"), common: true})
	}
	slices.SortStableFunc(all, func(a, b versionEntry) int { return strings.Compare(a.key, b.key) })
	if end != "" {
		all = slices.DeleteFunc(all, func(e versionEntry) bool { return e.key > end })
	}
	if page.fill(all, v, o, here) {
		return true, nil
	}
	page.Next, page.NextID = end, ""
	if name, within := strings.CutPrefix(older.Next, paths.VersionsDir+"/"+end+"\x00"); within && end != "" {
		page.NextID = name
	}
	return end != "", nil
}

// keptPage lists kept versions. Delimiters that may be in the names of versions are left to the caller.
func (svc *Service) keptPage(ctx context.Context, bucket string, root object.InodeID, v *control.Versioning, o *VersionOptions, here *object.Inode) (types.ListPage, error) {
	in := types.ListOptions{Prefix: paths.VersionsDir + "/" + o.Prefix, Limit: o.Limit + 1}
	if o.Delimiter == "/" {
		in.Delimiter = "/"
	}
	switch {
	case o.After == "":
	case o.AfterID != "":
		in.After = paths.VersionsDir + "/" + o.After + "\x00"
		if here != nil && (here.IsDir() || versions.NameOf(v, here) == o.AfterID || versions.ID(versions.NameOf(v, here)) == o.AfterID) {
			break // all the kept ones follow
		}
		name := o.AfterID
		if name == versions.NullVersion { // of a client who made the marker himself
			k, err := svc.Versions.FindNull(ctx, root, o.After)
			if err != nil {
				return types.ListPage{}, err
			}
			if k != nil {
				name = k.Name
			}
		}
		in.After += name
	case o.Delimiter != "" && len(o.After) > len(o.Prefix) && strings.HasSuffix(o.After, o.Delimiter): // a common prefix
		if in.After = paths.VersionsDir + "/" + o.After; o.Delimiter != "/" {
			in.After += "\xff"
		}
	default:
		in.After = paths.VersionsDir + "/" + o.After + "\x00\xff"
	}
	return svc.Listing.WithVersions().List(ctx, bucket, in)
}

// fill takes entries, sorted by key and an object before its kept versions, until the page is full.
func (p *VersionPage) fill(all []versionEntry, v *control.Versioning, o *VersionOptions, here *object.Inode) (full bool) {
	add := func(key, id string, as *Version) bool {
		if len(p.Versions)+len(p.Prefixes) == o.Limit {
			return false
		}
		if p.Next, p.NextID = key, id; as == nil {
			p.Prefixes = append(p.Prefixes, key)
		} else {
			p.Versions = append(p.Versions, *as)
		}
		return true
	}
	live, first := here, o.AfterID == "" // of the key before, which the last page ended with
	last, before := o.After, here
	for i, e := range all {
		if e.key != last || i == 0 && o.AfterID == "" {
			last, live, first, before = e.key, nil, true, nil
		}
		switch {
		case e.common:
			if len(p.Prefixes) > 0 && p.Prefixes[len(p.Prefixes)-1] == e.key {
				continue
			}
			if !add(e.key, "", nil) {
				return true
			}
			continue
		case e.live != nil:
			id, name := versions.ID(versions.NameOf(v, e.live)), versions.NameOf(v, e.live)
			if e.live.IsDir() {
				id = versions.NullVersion
			}
			if !add(e.key, name, &Version{Key: e.key, ID: id, Latest: true, Inode: e.live}) {
				return true
			}
			live, first, before = e.live, false, e.live
			continue
		case before != nil && e.attr.Copies(before):
			continue // nothing was changed since
		case live != nil && (versions.ID(versions.NameOf(v, live)) == versions.ID(e.kept.Name) || e.kept.IsMarker() && e.kept.Born > live.Btime):
			continue // left by who did not come to replace, or to delete, what is there
		}
		if first && !e.kept.IsMarker() {
			id := versions.ImpliedMarker(e.kept)
			if !add(e.key, id, &Version{Key: e.key, ID: id, Latest: true, Marker: true, Inode: e.attr}) {
				return true
			}
			first = false
		}
		before = e.attr
		id := versions.ID(e.kept.Name)
		if !add(e.key, e.kept.Name, &Version{Key: e.key, ID: id, Latest: first, Marker: e.kept.IsMarker(), Inode: e.attr}) {
			return true
		}
		first = false
	}
	return false
}
