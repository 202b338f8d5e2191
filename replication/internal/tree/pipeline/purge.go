package pipeline

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file reads what a Purge is planned from. See DESIGN.md, "Deleting a version".

// Purge permanently deletes a version of the key at Step.Key. If that was the latest, its predecessor
// becomes current.
type Purge struct {
	ID string
	// Cond must hold for the version. To it, a delete marker is an object that does not exist.
	Cond namespace.Cond
	// Expired, if set, is the inode that the version must have, and it must be noncurrent. Then nothing
	// becomes current, and Root stands for the name of the bucket.
	Expired, Root object.InodeID
}

// storedVersion is a name of a key's version.
type storedVersion struct {
	versions.Noncurrent // of the current version, only Inode is set
	at                  paths.Location
	entry               *namespace.Entry
	file                *object.Inode // nil if the name dangles
}

func (v *storedVersion) named() *namespace.Named {
	return &namespace.Named{Dir: v.at.Dir, Name: v.at.Name, Inode: v.Inode}
}

// lineage is a version with its neighbors.
type lineage struct {
	*Purge
	settings
	location *paths.Location
	bypass   bool
	// named is what the key leads to, also if it dangles.
	named object.InodeID
	// target is nil for a marker that listings only imply. Each of the others is nil if it does not exist.
	// newest is noncurrent, and is not read if the target is current.
	target, current, newest *storedVersion
	older                   []*storedVersion // those right below the target
	// superseded is the noncurrent null version, if the target is current and has taken that ID from it.
	superseded *storedVersion
}

// maxOlder covers a hidden copy, what an unfinished change has left, and the predecessor.
const maxOlder = 3

func (a *attempt) commitPurge(ctx context.Context, mut txn.Mutation, s *Step) (*namespace.Result, error) {
	l, err := a.locatePurge(ctx, s)
	if err != nil {
		return nil, err
	}
	h := &lineage{Purge: s.Purge, settings: a.settingsAt(ctx, &l), location: &l, bypass: mut.BypassGovernance}
	if h.versioning == nil || l.IsDir {
		if h.ID != versions.NullVersion || h.Expired != 0 {
			return nil, types.ErrNoVersion()
		}
		return a.commitByKey(ctx, mut, Step{Step: namespace.Step{Unlink: &namespace.Unlink{Cond: h.Cond}}, Key: s.Key})
	}
	a.versioned = true
	if err := a.readLineage(ctx, h); err != nil {
		return nil, a.Paths.ConfirmRefusal(ctx, &l, err)
	}
	if err := h.Cond.Check(h.targetFile()); err != nil {
		return nil, err
	}
	pl, err := rules{now: a.Cluster.Now().UnixNano(), earliest: a.Cluster.Earliest().UnixNano()}.planPurge(h)
	if err != nil {
		return nil, err
	}
	if pl.preliminary {
		_, err := a.proposePurge(ctx, txn.Mutation{Within: mut.Within}, pl)
		return nil, cmp.Or(err, errVersionsChanged())
	}
	if h.target == nil || h.target.IsMarker() {
		a.marker = h.ID
	}
	if pl.restored == nil {
		return a.proposePurge(ctx, mut, pl)
	}
	return a.Dentries.WithParents(ctx, txn.Mutation{InVersions: true}, &l, pl.restored.at.Dir.Partition(), func() (*namespace.Result, error) {
		return a.proposePurge(ctx, mut, pl)
	})
}

func (p *Pipeline) locatePurge(ctx context.Context, s *Step) (paths.Location, error) {
	if s.Purge.Root == 0 {
		return p.Paths.LocateForChange(ctx, s.Key.Bucket, s.Key.Key)
	}
	epoch, err := p.Paths.CurrentEpoch(ctx)
	if err = cmp.Or(err, p.Coord.ConfirmSettings(ctx)); err != nil {
		return paths.Location{}, err
	}
	return p.Paths.Walk(ctx, epoch, s.Purge.Root, s.Key.Key)
}

func (p *Pipeline) readLineage(ctx context.Context, h *lineage) (err error) {
	if h.Expired == 0 {
		if h.current, h.named, err = p.readCurrent(ctx, h.location); err != nil {
			return err
		}
	}
	if h.isWanted(h.current) {
		h.target = h.current
		if h.older, err = p.readVersions(ctx, h.location, "", maxOlder); err == nil && h.older != nil && h.current.file.Null {
			h.superseded, err = p.readNull(ctx, h.location)
		}
		return err
	}
	k, err := p.Versions.Find(ctx, h.location.Bucket, h.location.Key, h.ID)
	if err != nil {
		return err
	}
	newest, err := p.readVersions(ctx, h.location, "", 1)
	switch h.newest = cmp.Or(newest...); {
	case err != nil:
		return err
	case h.Expired != 0 && (k == nil || k.Inode != h.Expired):
		return types.ErrNoVersion()
	case k == nil && h.impliesMarker() && h.ID == versions.ImpliedMarker(&h.newest.Noncurrent):
		h.older = newest
		return nil
	case k == nil:
		return p.refusePurge(ctx, h)
	}
	list, err := p.readVersions(ctx, h.location, k.Name, maxOlder)
	if err != nil || len(list) == 0 || list[0].Noncurrent != *k || h.newest == nil {
		return cmp.Or(err, errVersionsChanged())
	}
	h.target, h.older = list[0], list[1:]
	return nil
}

// readNull returns the noncurrent null version of a key, or nil.
func (p *Pipeline) readNull(ctx context.Context, l *paths.Location) (*storedVersion, error) {
	k, err := p.Versions.FindNull(ctx, l.Bucket, l.Key)
	if k == nil {
		return nil, err
	}
	list, err := p.readVersions(ctx, l, k.Name, 1)
	if len(list) == 0 || list[0].Noncurrent != *k {
		return nil, cmp.Or(err, errVersionsChanged())
	}
	return list[0], nil
}

// targetFile returns the file of the target, or nil if that is a marker.
func (h *lineage) targetFile() *object.Inode {
	if h.target == nil || h.target.IsMarker() {
		return nil
	}
	return h.target.file
}

func (h *lineage) isWanted(current *storedVersion) bool {
	return current != nil && versions.ID(versions.NameOf(h.versioning, current.file)) == h.ID
}

// refusePurge returns the error for a version that was not found. It may have been restored between the
// two reads, and saved again since.
func (p *Pipeline) refusePurge(ctx context.Context, h *lineage) error {
	l, err := p.Paths.Walk(ctx, h.location.Via.Epoch, h.location.Bucket, h.location.Key)
	if err != nil {
		return err
	}
	if current, _, err := p.readCurrent(ctx, &l); err != nil || h.isWanted(current) {
		return cmp.Or(err, errVersionsChanged())
	}
	if k, err := p.Versions.Find(ctx, l.Bucket, l.Key, h.ID); err != nil || k != nil {
		return cmp.Or(err, errVersionsChanged())
	}
	return types.ErrNoVersion()
}

func (p *Pipeline) readCurrent(ctx context.Context, l *paths.Location) (*storedVersion, object.InodeID, error) {
	if !l.Found() {
		return nil, 0, nil
	}
	file, named, err := p.Paths.FileAt(ctx, l)
	if p.Paths.Route(l); file == nil {
		return nil, named, err
	}
	return &storedVersion{Noncurrent: versions.Noncurrent{Inode: named}, at: *l, file: file}, named, nil
}

// readVersions reads up to limit noncurrent versions of a key, newest first from a suffix on.
func (p *Pipeline) readVersions(ctx context.Context, l *paths.Location, from string, limit int) (list []*storedVersion, _ error) {
	found, err := p.Versions.ListFrom(ctx, l.Bucket, l.Key, from, limit)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	at, err := p.Versions.Locate(ctx, l.Bucket, l.Key, "")
	if err != nil || !at.Found() {
		return nil, cmp.Or(err, errVersionsChanged())
	}
	for _, k := range found {
		at.Name = namespace.VersionName(l.Name, k.Name)
		e, _, err := p.Paths.EntriesUnder(ctx, at.Via, at.Dir, at.Name)
		if err != nil || e == nil || e.Inode != k.Inode {
			return nil, cmp.Or(err, errVersionsChanged())
		}
		file, err := p.Coord.GetAttr(ctx, k.Inode)
		if types.IgnoreStale(err) != nil {
			return nil, err
		} else if err != nil || file.Nlink == 0 {
			file = nil
		}
		list = append(list, &storedVersion{k, at, e, file})
	}
	return list, nil
}
