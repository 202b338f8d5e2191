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
	// dirs and hidden have the location of some key, and that of its versions, by its directory.
	dirs, hidden map[string]paths.Location
	// stored has the noncurrent versions of the last key.
	storedKey string
	stored    []versions.Noncurrent
}

func (p *Pipeline) readBulk(ctx context.Context, bucket string, list []types.Listed, bypass bool) (map[bulkGroup][]deletion, error) {
	r := &bulkReader{Pipeline: p, versionDirs: p.newVersionDirs(), bucket: bucket, bypass: bypass,
		dirs: map[string]paths.Location{}, hidden: map[string]paths.Location{}}
	defer r.closeViews()
	groups, taken, left := map[bulkGroup][]deletion{}, map[object.InodeID]bool{}, map[string]bool{}
	groupOf := map[string]bulkGroup{} // groups are committed in any order, so a key has only one
	for i, item := range list {
		// One entry cannot change an inode twice: an intent would wait for the other.
		if left[item.Key] || taken[item.Inode] || paths.CheckPath(item.Key) != nil || strings.HasSuffix(item.Key, "/") {
			left[item.Key] = true
			continue
		}
		l, err := r.locate(r.dirs, item.Key, "", func() (paths.Location, error) { return p.Paths.Locate(ctx, bucket, item.Key) })
		if err != nil {
			return nil, err
		}
		d, group := deletion{index: i, location: l}, bulkGroup{decider: l.Dir.Partition()}
		if item.Version == "" {
			err = r.readFile(ctx, item, &d)
		} else if err = r.readVersion(ctx, item, &d); d.purge != nil {
			group = bulkGroup{d.purge.decider(), true}
		}
		switch earlier, seen := groupOf[item.Key]; {
		case err != nil && !p.Coord.Redirected(err) && !object.IsKind(err, object.KindStale):
			return nil, err
		case d.step == nil && d.purge == nil, seen && earlier != group:
			left[item.Key] = true
		default:
			groups[group], groupOf[item.Key], taken[item.Inode] = append(groups[group], d), group, true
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

// entry returns the entry at a location if it leads to an inode, and no transaction is changing it.
func (r *bulkReader) entry(ctx context.Context, l *paths.Location, id object.InodeID) (*namespace.Entry, error) {
	v, err := r.view(ctx, l.Dir.Partition())
	if err != nil || !l.Found() {
		return nil, err
	}
	e, err := v.LookupOne(l.Dir, l.Name, false)
	if err != nil || e == nil || e.Inode != id || e.Tx != nil {
		return nil, err
	}
	return e, nil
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
	if e, err := r.entry(ctx, l, item.Inode); e == nil {
		return err
	}
	s := &Step{Step: namespace.Step{Named: &namespace.Named{Dir: l.Dir, Name: l.Name, Inode: item.Inode}, Unlink: &namespace.Unlink{}}}
	if item.Inode.Partition() != l.Dir.Partition() {
		if r.settingsAt(ctx, l).versioning == nil { // else its version needs a transaction of its own
			d.step, d.bytes = s, recordBytes(item.Key, nil)
		}
		return nil
	}
	file, err := r.inode(ctx, item.Inode)
	if err == nil {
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
	i := slices.IndexFunc(r.stored, func(k versions.Noncurrent) bool { return k.Inode == item.Inode && versions.ID(k.Name) == item.Version })
	if i < 0 || i+1 == maxBulkVersions {
		return nil
	}
	var found []*storedVersion // the target, and the version that it may hide
	for _, k := range r.stored[i:min(i+2, len(r.stored))] {
		v := &storedVersion{Noncurrent: k, at: *at}
		v.at.Name = namespace.VersionName(l.Name, k.Name)
		if v.entry, err = r.entry(ctx, &v.at, k.Inode); v.entry == nil {
			return err
		}
		if v.file, err = r.inode(ctx, k.Inode); err != nil || v.file.Nlink == 0 {
			return err
		}
		found = append(found, v)
	}
	h.target, h.older = found[0], found[1:]
	earliest := r.Cluster.Earliest().UnixNano()
	pl, err := rules{now: r.Cluster.Now().UnixNano(), earliest: earliest, atomic: true}.planPurge(h)
	if err == nil && len(pl.dropped) == 1 && !h.target.file.Retain.Holds(earliest, r.bypass) { // the entry decides, but for all
		d.purge, d.bytes = pl, recordBytes(item.Key, h.target.file)
	}
	return err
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
