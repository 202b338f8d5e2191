package disks

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// sighting is what a path holds.
type sighting struct {
	path     string // absolute
	identity *datadir.Identity
	err      error // of reading the identity
	readOnly error
	lockErr  error // why the path does not lead to the file that the node has locked
	// lostIdentity means that the path was a data disk, but does not say which.
	lostIdentity bool
}

// damaged reports whether the identity could be read, but not understood.
func (s *sighting) damaged() bool {
	return object.IsKind(s.err, object.KindCorrupt) || object.IsKind(s.err, object.KindVersion)
}

func (s *sighting) blank() bool { return s.identity == nil && s.err == nil }

// identify returns where each recorded disk was seen, and records the store's disks that were not
// known. The error names a disk that was seen twice; the first sighting counts.
func (inv *inventory) identify(store string, seen []*sighting) (at map[*record]*sighting, twice error) {
	at = map[*record]*sighting{}
	ours := slices.DeleteFunc(slices.Clone(seen), func(s *sighting) bool { return s.identity == nil || s.identity.Store != store })
	for _, withID := range []bool{true, false} {
		for _, s := range ours {
			if (s.identity.Disk != "") != withID {
				continue
			}
			r := inv.byID(s.identity.Disk)
			if !withID {
				r = inv.find(func(r *record) bool { return r.Path == s.path && at[r] == nil })
			}
			if r == nil {
				r = inv.add(s.identity.Disk, s.path, inUse)
			}
			if first := at[r]; first != nil {
				twice = object.Errorf(object.KindInvalid, "%s and %s are the same disk (%s), or one is a copy of the other: "+
					"give only one of them", first.path, s.path, r.ID)
				continue
			}
			if r.Role == adding || r.Role == unused {
				r.Role = inUse
			}
			at[r], r.Path = s, s.path
		}
	}
	inv.Disks = slices.DeleteFunc(inv.Disks, func(r *record) bool {
		return r.Role == unused && slices.ContainsFunc(ours, func(s *sighting) bool { return s.path == r.Path })
	})
	return at, twice
}

// recordPaths gives a role to each configured path that has neither a disk nor a record.
func (inv *inventory) recordPaths(seen []*sighting, as role) {
	for _, s := range seen {
		if s.identity == nil && inv.find(func(r *record) bool { return r.Path == s.path }) == nil {
			inv.add("", s.path, as)
		}
	}
}

// identifyAtStart is identify, and also decides what the empty paths are.
func (inv *inventory) identifyAtStart(store string, seen []*sighting, newStore bool) (map[*record]*sighting, error) {
	was := map[*record]string{}
	for _, r := range inv.Disks {
		if r.Role != adding {
			was[r] = r.Path
		}
	}
	at, err := inv.identify(store, seen)
	switch {
	case newStore:
		inv.Disks = slices.DeleteFunc(inv.Disks, func(r *record) bool { return at[r] == nil && !r.Added })
		inv.recordPaths(seen, adding)
	case len(was) == 0 || inv.salvaged: // the store may have an unrecorded disk that is not mounted now
		inv.recordPaths(seen, inUse)
	case inv.find(func(r *record) bool { return r.expected() && (at[r] == nil || r.Path != was[r]) }) != nil:
		inv.recordPaths(seen, unused)
	default:
		inv.recordPaths(seen, adding)
	}
	return at, err
}
