// Package history lists and deletes the versions of objects, as S3 and the mount see them. Package
// versions stores them.
package history

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/objects"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Cluster  *member.Member
	Coord    *txn.Coordinator
	Paths    *paths.Resolver
	Listing  *listing.Service
	Versions *versions.Store
	Pipeline *pipeline.Pipeline
	Objects  *objects.Service
	Current  Current
	// Shown returns the versions of a bucket that readers do not get as it is, or nil.
	Shown func(ctx context.Context, bucket string) (Stored, error)
}

// Version is one version of an object.
type Version struct {
	Key    string
	ID     string
	Latest bool // the current version, or the delete marker that hides the key
	Marker bool // a delete marker
	Inode  *object.Inode
}

// VersionOptions select a page of the versions in a bucket.
type VersionOptions struct {
	Prefix    string
	Delimiter string // as in ListOptions
	// After is the key or common prefix after which the page starts. With AfterID, a version ID or
	// a page's NextID, it starts after that version of the key.
	After, AfterID string
	Limit          int
}

// VersionPage is a page of versions in key order, newest first within a key.
type VersionPage struct {
	Versions []Version
	Prefixes []string
	// Next and NextID are the After and AfterID of the next page; Next is "" at the end. NextID is
	// a cursor, not a version ID.
	Next, NextID string
}

// noncurrentMark ends a cursor that is the last noncurrent version read. That may be a hidden link to the
// current version, whose ID alone would start the key's noncurrent versions again.
const noncurrentMark = "-"

// versionEntry is a candidate for a page: a version or a common prefix.
type versionEntry struct {
	key        string
	live       *object.Inode // the current version
	noncurrent *versions.Noncurrent
	attr       *object.Inode // the inode of noncurrent
	// common is set if key is a common prefix.
	common bool
}

// Current reads the current versions of objects, as readers of the bucket get them.
type Current interface {
	Stat(ctx context.Context, bucket, key string) (types.Object, error)
	List(ctx context.Context, bucket string, o types.ListOptions) (types.ListPage, error)
}

// List lists the versions of a bucket's objects. In a bucket that was never versioned, each object
// has the one version NullVersion. A concurrent change may appear in its old or new state; a
// version that exists throughout the call is never omitted.
func (svc *Service) List(ctx context.Context, bucket string, o VersionOptions) (page VersionPage, err error) {
	if o.Limit <= 0 || o.Limit > types.MaxListLimit {
		o.Limit = types.DefaultListLimit
	}
	for {
		more, err := svc.versionsPage(ctx, bucket, &o, &page)
		if err != nil || !more || len(page.Versions)+len(page.Prefixes) > 0 {
			return page, object.WithOp(err, "list versions", bucket, o.Prefix)
		}
		o.After, o.AfterID = page.Next, page.NextID // the whole page was hidden
	}
}

func (svc *Service) versionsPage(ctx context.Context, bucket string, o *VersionOptions, page *VersionPage) (more bool, err error) {
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err != nil {
		return false, err
	}
	// List current versions first: one that is replaced concurrently then appears in both lists
	// rather than in neither.
	var atCursor *object.Inode // the current version of o.After
	if o.AfterID != "" {
		at, err := svc.Current.Stat(ctx, bucket, o.After)
		if atCursor = at.Inode; types.IgnoreNotFound(err) != nil {
			return false, err
		}
	}
	live, err := svc.Current.List(ctx, bucket,
		types.ListOptions{Prefix: o.Prefix, Delimiter: o.Delimiter, After: o.After, Limit: o.Limit})
	if err != nil {
		return false, err
	}
	stored, err := svc.storedIn(ctx, bucket, root)
	if err != nil {
		return false, err
	}
	var older types.ListPage
	v := svc.Cluster.Versioning(root)
	if v == nil {
		v = &control.Versioning{Since: math.MaxInt64}
	} else if older, err = noncurrentPage(ctx, stored, v, o, atCursor); err != nil {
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
	if older.Next != "" { // later keys may have versions that were not read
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
		e := versionEntry{key: key,
			noncurrent: &versions.Noncurrent{Name: name, Inode: ob.Inode.ID, Btime: born, Kind: kind}, attr: ob.Inode}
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
	if all, err = svc.withoutConcurrentMarkers(ctx, bucket, all, o.After, atCursor); err != nil {
		return false, err
	}
	previous, err := versionAtCursor(ctx, stored, v, o, atCursor)
	if err != nil {
		return false, err
	}
	if page.fill(all, v, o, atCursor, previous) {
		return true, nil
	}
	page.Next, page.NextID = end, ""
	if name, within := strings.CutPrefix(older.Next, paths.VersionsDir+"/"+end+"\x00"); within && end != "" {
		page.NextID = name + noncurrentMark
	}
	return end != "", nil
}

// versionAtCursor returns the version that ended the previous page. It hides an equal copy that follows.
func versionAtCursor(ctx context.Context, stored Stored, v *control.Versioning, o *VersionOptions, current *object.Inode) (*object.Inode, error) {
	id := strings.TrimSuffix(o.AfterID, noncurrentMark)
	if id == "" || current != nil && versions.ID(versions.NameOf(v, current)) == versions.ID(id) {
		return current, nil
	}
	k, n, err := stored.FindNoncurrent(ctx, o.After, id)
	if err != nil || k == nil || k.IsMarker() {
		return current, err
	}
	return n, nil
}

// noncurrentPage lists noncurrent versions. It leaves delimiters other than "/" to the caller,
// because they could match within a version suffix.
func noncurrentPage(ctx context.Context, stored Stored, v *control.Versioning, o *VersionOptions, atCursor *object.Inode) (types.ListPage, error) {
	in := types.ListOptions{Prefix: paths.VersionsDir + "/" + o.Prefix, Limit: o.Limit + 1}
	if o.Delimiter == "/" {
		in.Delimiter = "/"
	}
	switch {
	case o.After == "":
	case o.AfterID != "":
		in.After = paths.VersionsDir + "/" + o.After + "\x00"
		if atCursor != nil && (atCursor.IsDir() || versions.NameOf(v, atCursor) == o.AfterID ||
			versions.ID(versions.NameOf(v, atCursor)) == o.AfterID) {
			break // all noncurrent versions follow
		}
		name := versions.Unalias(o.AfterID)
		if name == versions.NullVersion { // the client built the cursor from a version ID
			k, _, err := stored.FindNoncurrent(ctx, o.After, name)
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
	return stored.ListNoncurrent(ctx, in)
}

// fill adds entries until the page is full. They are sorted by key, the current version first.
func (p *VersionPage) fill(all []versionEntry, v *control.Versioning, o *VersionOptions, atCursor, previous *object.Inode) (full bool) {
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
	last, lineage := o.After, versions.Lineage{Versioning: v, Current: atCursor, Before: previous, Begun: o.AfterID != ""}
	for i, e := range all {
		if e.key != last || i == 0 && o.AfterID == "" {
			last, lineage = e.key, versions.NewLineage(v, nil)
		}
		switch {
		case e.common:
			if (len(p.Prefixes) == 0 || p.Prefixes[len(p.Prefixes)-1] != e.key) && !add(e.key, "", nil) {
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
			lineage = versions.NewLineage(v, e.live)
			continue
		}
		shown, cursor := lineage.Next(e.noncurrent, e.attr), e.noncurrent.Name
		if shown.Implied != "" && !add(e.key, shown.Implied, &Version{Key: e.key, ID: shown.Implied, Latest: true, Marker: true, Inode: e.attr}) {
			return true
		}
		if shown.ID != versions.Unalias(shown.ID) {
			cursor = shown.ID
		}
		if shown.ID != "" && !add(e.key, cursor, &Version{Key: e.key, ID: shown.ID, Latest: shown.Latest, Marker: e.noncurrent.IsMarker(), Inode: e.attr}) {
			return true
		}
	}
	return false
}
