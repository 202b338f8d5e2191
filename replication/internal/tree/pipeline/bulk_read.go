package pipeline

import (
	"context"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file finds the deletions that can share entries.

// maxBulkVersions bounds the versions of one key that are read. A client that works through a listing
// has deleted those before its page.
const maxBulkVersions = 2 * types.DefaultListLimit

// bulkReader resolves each directory once, and reads in one view of each partition.
type bulkReader struct {
	*Pipeline
	versionDirs // for its views
	bucket      string
	bypass      bool
	byKey       bool // see deleteInBulk
	// taken has the inodes of the deletions so far. One entry cannot change an inode twice: an intent
	// would wait for the other.
	taken map[object.InodeID]bool
	// dirs and hidden have the location of some key, and that of its versions, by its directory.
	dirs, hidden map[string]paths.Location
	// stored has the noncurrent versions of the last key.
	storedKey string
	stored    []versions.Noncurrent
}

func (p *Pipeline) newBulkReader(bucket string, bypass, byKey bool) *bulkReader {
	return &bulkReader{Pipeline: p, versionDirs: p.newVersionDirs(), bucket: bucket, bypass: bypass, byKey: byKey,
		taken: map[object.InodeID]bool{}, dirs: map[string]paths.Location{}, hidden: map[string]paths.Location{}}
}

func (r *bulkReader) read(ctx context.Context, list []types.Listed) (map[bulkGroup][]deletion, error) {
	defer r.closeViews()
	groups, left := map[bulkGroup][]deletion{}, map[string]bool{}
	groupOf := map[string]bulkGroup{} // groups are committed in any order, so a key has only one
	for i, item := range list {
		if left[item.Key] || paths.CheckPath(item.Key) != nil || strings.HasSuffix(item.Key, "/") {
			left[item.Key] = true
			continue
		}
		l, err := r.locate(r.dirs, item.Key, "", func() (paths.Location, error) { return r.Paths.Locate(ctx, r.bucket, item.Key) })
		if err != nil {
			return nil, err
		}
		d, group := deletion{index: i, location: l}, bulkGroup{decider: l.Dir.Partition()}
		d.unversioned = r.byKey && item.Version == versions.NullVersion && r.settingsAt(ctx, l).versioning == nil
		if item.Version == "" || d.unversioned {
			err = r.readFile(ctx, item, &d)
		} else if err = r.readVersion(ctx, item, &d); d.purge != nil {
			group = bulkGroup{d.purge.decider(), true}
		}
		switch earlier, seen := groupOf[item.Key]; {
		case err != nil && !r.Coord.Redirected(err) && !object.IsKind(err, object.KindStale):
			return nil, err
		case d.step == nil && d.purge == nil, r.taken[d.inode()], seen && earlier != group:
			left[item.Key] = true
		default:
			groups[group], groupOf[item.Key], r.taken[d.inode()] = append(groups[group], d), group, true
		}
	}
	return groups, nil
}

// locate returns the location of a key's name with a suffix. It calls resolve once for each directory.
func (r *bulkReader) locate(known map[string]paths.Location, key, suffix string, resolve func() (paths.Location, error)) (_ *paths.Location, err error) {
	at := strings.LastIndexByte(key, '/') + 1
	l, ok := known[key[:at]]
	if !ok {
		if l, err = resolve(); err != nil {
			return nil, err
		}
		known[key[:at]] = l
	}
	l.Key, l.Name = key, key[at:]+suffix
	r.Paths.Route(&l)
	return &l, nil
}

// isWanted reports whether an item stands for the inode that its name leads to.
func (r *bulkReader) isWanted(item types.Listed, id object.InodeID) bool {
	return r.byKey || item.Inode == id
}

// entry returns the entry of the file at a location, or nil.
func (r *bulkReader) entry(ctx context.Context, l *paths.Location) (*namespace.Entry, error) {
	if !l.Found() {
		return nil, nil
	}
	v, err := r.view(ctx, l.Dir.Partition())
	if err != nil {
		return nil, err
	}
	return v.LookupOne(l.Dir, l.Name, false)
}

func (r *bulkReader) inode(ctx context.Context, id object.InodeID) (*object.Inode, error) {
	v, err := r.view(ctx, id.Partition())
	if err != nil {
		return nil, err
	}
	return v.Inode(id)
}

// readFile gives d its step, if a batch can have that.
func (r *bulkReader) readFile(ctx context.Context, item types.Listed, d *deletion) error {
	l := d.location
	e, err := r.entry(ctx, l)
	if e == nil || e.Tx != nil || !r.isWanted(item, e.Inode) {
		return err
	}
	s := &Step{Step: namespace.Step{Named: &namespace.Named{Dir: l.Dir, Name: l.Name, Inode: e.Inode}, Unlink: &namespace.Unlink{}}}
	s.Marks = r.byKey && !d.unversioned
	if e.Inode.Partition() != l.Dir.Partition() {
		// Its version, or a condition on it, needs a transaction of its own.
		if r.settingsAt(ctx, l).versioning == nil && item.Change == 0 {
			d.step, d.bytes = s, recordBytes(item.Key, nil)
		}
		return nil
	}
	file, err := r.inode(ctx, e.Inode)
	if err == nil && (item.Change == 0 || item.Change == file.Change) {
		s.Seen = &namespace.Seen{Inode: file.ID, Change: file.Change, Ctime: file.Ctime} // so it is as large as it was
		d.step, d.bytes = s, recordBytes(item.Key, file)
	}
	return err
}

// readVersion gives d its purge, if that only drops the version.
func (r *bulkReader) readVersion(ctx context.Context, item types.Listed, d *deletion) error {
	l := d.location
	h := &lineage{Purge: &Purge{ID: item.Version, Expired: item.Inode}, settings: r.settingsAt(ctx, l), location: l, bypass: r.bypass}
	if h.versioning == nil {
		return nil
	}
	at, err := r.locate(r.hidden, item.Key, "\x00", func() (paths.Location, error) { return r.Versions.Locate(ctx, l.Bucket, item.Key, "") })
	if err != nil || !at.Found() {
		return err
	}
	if err := r.readStored(ctx, item.Key, at); err != nil {
		return err
	}
	i := slices.IndexFunc(r.stored, func(k versions.Noncurrent) bool {
		return r.isWanted(item, k.Inode) && versions.ID(k.Name) == item.Version
	})
	if i < 0 || i+1 == maxBulkVersions {
		return nil
	}
	var found []*storedVersion // the target, and the version that it may hide
	for _, k := range r.stored[i:min(i+2, len(r.stored))] {
		v := &storedVersion{Noncurrent: k, at: *at}
		v.at.Name = namespace.VersionName(l.Name, k.Name)
		if v.entry, err = r.entry(ctx, &v.at); v.entry == nil || v.entry.Tx != nil || v.entry.Inode != k.Inode {
			return err
		}
		if v.file, err = r.inode(ctx, k.Inode); err != nil || v.file.Nlink == 0 {
			return err
		}
		found = append(found, v)
	}
	h.target, h.older = found[0], found[1:]
	if r.byKey {
		if plain, err := r.readNeighbors(ctx, h, i); !plain {
			return err
		}
	}
	earliest := r.Cluster.Earliest().UnixNano()
	pl, err := rules{now: r.Cluster.Now().UnixNano(), earliest: earliest}.planPurge(h)
	if err != nil || !pl.onlyDropsTarget() || h.target.file.Retain.Holds(earliest, r.bypass) { // the entry decides, but for all
		return err
	}
	d.purge, d.bytes = pl, recordBytes(item.Key, h.target.file)
	if h.target.IsMarker() {
		d.marker = h.ID
	}
	return nil
}

// readNeighbors completes the lineage of r.stored[i] for a Purge that is not Expired, which may have to
// restore a version or store a marker. It reports false if the target may be the current version.
func (r *bulkReader) readNeighbors(ctx context.Context, h *lineage, i int) (plain bool, _ error) {
	h.newest = &storedVersion{Noncurrent: r.stored[0]}
	stays := func(k versions.Noncurrent) bool { return !r.taken[k.Inode] }
	if h.target.IsMarker() && len(r.stored) < maxBulkVersions && !slices.ContainsFunc(r.stored[i+1:], stays) {
		h.older = nil // they go before it, so it uncovers none
	}
	e, err := r.entry(ctx, h.location)
	if e == nil || e.Tx != nil {
		return e == nil && err == nil, err
	}
	file, err := r.inode(ctx, e.Inode)
	if err != nil {
		return false, err
	}
	h.current, h.named = &storedVersion{Noncurrent: versions.Noncurrent{Inode: e.Inode}, at: *h.location, file: file}, e.Inode
	return file.Nlink > 0 && !h.isWanted(h.current), nil
}

func (pl *purgePlan) onlyDropsTarget() bool {
	return len(pl.dropped) == 1 && pl.dropped[0] == pl.target && pl.restored == nil && pl.witness == nil && pl.marker == ""
}

// readStored reads the noncurrent versions of a key, newest first. at.Name is their prefix.
func (r *bulkReader) readStored(ctx context.Context, key string, at *paths.Location) error {
	if r.storedKey == key {
		return nil
	}
	v, err := r.view(ctx, at.Dir.Partition())
	if err != nil {
		return err
	}
	r.storedKey, r.stored = key, r.stored[:0]
	return v.ReadDir(at.Dir, at.Name, false, false, func(stored string, e object.DirEntry, _ *namespace.TxRef) bool {
		suffix, ofKey := strings.CutPrefix(stored, at.Name)
		if born, kind, ok := versions.ParseName(suffix); ofKey && ok {
			r.stored = append(r.stored, versions.Noncurrent{Name: suffix, Inode: e.Inode, Btime: born, Kind: kind})
		}
		return ofKey && len(r.stored) < maxBulkVersions
	})
}
