package versions

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Locate returns the location of a noncurrent version, which need not exist.
func (vs *Store) Locate(ctx context.Context, root object.InodeID, key, name string) (paths.Location, error) {
	return vs.Paths.WithVersions().Walk(ctx, paths.AnyEpoch, root, paths.VersionsDir+"/"+key+"\x00"+name)
}

// Noncurrent is a noncurrent version or a delete marker.
type Noncurrent struct {
	Name  string
	Inode object.InodeID
	Btime int64
	Kind  byte
}

// IsMarker reports whether the version is a delete marker.
func (k *Noncurrent) IsMarker() bool { return k.Kind == KindMarker || k.Kind == KindNullMarker }

// IsNull reports whether its ID is NullVersion.
func (k *Noncurrent) IsNull() bool { return k.Kind == kindNull || k.Kind == KindNullMarker }

// eachNoncurrent calls f for a key's noncurrent versions, newest first from a name on, until f returns false.
// page is the size of its first read.
func (vs *Store) eachNoncurrent(ctx context.Context, root object.InodeID, key, from string, page int, f func(k Noncurrent) bool) error {
	for {
		var list []Noncurrent
		more := false
		err := vs.Coord.Retry(ctx, func() error {
			p, err := vs.Locate(ctx, root, key, "")
			if list, more = nil, false; err != nil || !p.Found() {
				return err
			}
			names := paths.Names{From: p.Name + from, Through: p.Name, Limit: page}
			_, entries, stored, err := vs.Paths.WithVersions().ReadEntries(ctx, nil, p.Parent, names, false, false)
			if object.IsKind(err, object.KindStale) {
				return nil // the directory was removed with its last version
			}
			more = len(entries) == page
			for i, e := range entries {
				name := stored[i][len(p.Name):]
				if born, kind, ok := ParseName(name); ok {
					list = append(list, Noncurrent{name, e.Inode, born, kind})
				}
			}
			return err
		})
		if err != nil {
			return err
		}
		for _, k := range list {
			if !f(k) {
				return nil
			}
		}
		if !more || len(list) == 0 {
			return nil
		}
		from, page = list[len(list)-1].Name+"\x00", types.DefaultListLimit
	}
}

// List returns a key's newest noncurrent versions, up to limit.
func (vs *Store) List(ctx context.Context, root object.InodeID, key string, limit int) ([]Noncurrent, error) {
	return vs.ListFrom(ctx, root, key, "", limit)
}

// ListFrom is List from a name suffix on.
func (vs *Store) ListFrom(ctx context.Context, root object.InodeID, key, from string, limit int) (list []Noncurrent, err error) {
	err = vs.eachNoncurrent(ctx, root, key, from, limit, func(k Noncurrent) bool {
		list = append(list, k)
		return len(list) < limit
	})
	return list, err
}

// First returns the newest noncurrent version of a key that match accepts, or nil.
func (vs *Store) First(ctx context.Context, root object.InodeID, key string, match func(*Noncurrent) bool) (found *Noncurrent, err error) {
	err = vs.eachNoncurrent(ctx, root, key, "", 1, func(k Noncurrent) bool {
		if match(&k) {
			found = &k
		}
		return found == nil
	})
	return found, err
}

// FindNull scans a key's noncurrent versions for the null version. It returns nil if there is none.
func (vs *Store) FindNull(ctx context.Context, root object.InodeID, key string) (*Noncurrent, error) {
	return vs.First(ctx, root, key, (*Noncurrent).IsNull)
}

// hasOtherNull reports whether saving a version under a name would give a key two null versions, of
// which clients could reach only one.
func (vs *Store) hasOtherNull(ctx context.Context, p *paths.Location, name string) (bool, error) {
	if ID(name) != NullVersion {
		return false, nil
	}
	other, err := vs.FindNull(ctx, p.Bucket, p.Key)
	return other != nil && other.Name != name, err
}

// latestTime returns the birth time of a key's newest noncurrent version, and at least v.Since.
func (vs *Store) latestTime(ctx context.Context, p *paths.Location, v *control.Versioning) (int64, error) {
	last, err := vs.List(ctx, p.Bucket, p.Key, 1)
	if len(last) == 0 {
		return v.Since, err
	}
	return max(v.Since, last[0].Btime), err
}

// Find returns the noncurrent version with an ID, or nil.
func (vs *Store) Find(ctx context.Context, root object.InodeID, key, id string) (k *Noncurrent, err error) {
	if id == NullVersion {
		return vs.FindNull(ctx, root, key)
	}
	id = Unalias(id)
	born, kind, ok := ParseName(id)
	if !ok {
		return nil, nil
	}
	err = vs.Coord.Retry(ctx, func() error {
		p, err := vs.Locate(ctx, root, key, id)
		if err != nil || !p.Found() {
			return err
		}
		file, _, err := vs.Paths.EntriesUnder(ctx, p.Via, p.Dir, p.Name)
		if file != nil {
			k = &Noncurrent{id, file.Inode, born, kind}
		}
		return err
	})
	return k, err
}

// ImpliedMarker returns the ID of the delete marker shown for a missing key whose newest version is
// not a marker. That happens when its directory is renamed, and to keys that were removed before
// protocol 23.
func ImpliedMarker(latest *Noncurrent) string { return FormatName(latest.Btime+1, KindMarker) }
