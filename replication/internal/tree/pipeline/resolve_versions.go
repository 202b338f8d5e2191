package pipeline

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file reads the noncurrent versions of keys, and finds the place for new ones.

// readHistory sets t.history, as far as the planner can need it.
func (r *resolver) readHistory(ctx context.Context, t *transition) error {
	v := t.versioning
	if gainsFile := t.arrival != vacated && t.arrival <= moved && !t.incoming.IsDir(); v == nil || !gainsFile && !t.losesFile() {
		return nil
	}
	dir, err := r.dirOf(ctx, t.location.Bucket, t.location.Key)
	if t.history = r.histories[t.at]; t.latest == nil && err == nil {
		t.latest, err = r.firstVersion(ctx, t.location, dir, func(*versions.Noncurrent) bool { return true })
	}
	if err != nil || t.latest == nil || !t.losesFile() {
		return err
	}
	// Finding the null version may read them all. Under suspension, one that replaces another needs none.
	isNull := t.file != nil && member.IsNullVersion(v, t.file)
	if t.null == nil && (isNull == v.Enabled() || !v.Enabled() && t.arrival == vacated) {
		if t.null, err = r.firstVersion(ctx, t.location, dir, (*versions.Noncurrent).IsNull); err != nil {
			return err
		}
	}
	if t.departure == rewritten && t.file != nil && t.latest.Inode != 0 {
		read := r.Coord.GetAttr
		if r.Logged {
			read = r.fileInRun
		}
		before, err := read(ctx, t.latest.Inode)
		if types.IgnoreStale(err) != nil {
			return err
		}
		if before != nil && versions.Hides(t.file, before) {
			t.provisional = before
		}
	}
	if t.file == nil || t.file.Btime > t.latest.Btime {
		return nil
	}
	name := namespace.VersionName(t.at.Name, versions.NameOf(v, t.file))
	e, err := r.lookup(ctx, dir, name, false)
	if e != nil {
		if t.namesake = e.Inode; e.Tx != nil {
			return r.awaitVersion(ctx, dir.id, name)
		}
	}
	return err
}

// readOvertaken tells the link of a concurrent change from one that an earlier protocol has left.
func (r *resolver) readOvertaken(ctx context.Context, t *transition) error {
	if !t.isLinked() {
		return nil
	}
	return r.Coord.InView(ctx, t.file.ID.Partition(), func(v *namespace.View) error {
		now, err := v.HintedInode(t.file.ID)
		t.overtaken = now == nil || now.Saved || now.Nlink < 2
		return err
	})
}

// firstVersion returns the newest noncurrent version of a key that match accepts, or nil.
func (r *resolver) firstVersion(
	ctx context.Context, l *paths.Location, dir versionDir, match func(*versions.Noncurrent) bool,
) (found *versions.Noncurrent, _ error) {
	if len(dir.missing) > 0 {
		return nil, nil
	}
	v, err := r.view(ctx, dir.id.Partition())
	if err != nil {
		return nil, err
	}
	if n, err := v.Inode(dir.id); err == nil && n.Split != nil {
		r.Coord.LearnSplit(dir.id, n.Split)
		return r.Versions.First(ctx, l.Bucket, l.Key, match)
	}
	prefix, undecided := namespace.VersionName(l.Name, ""), false
	err = v.ReadDir(dir.id, prefix, false, false, func(stored string, e object.DirEntry, tx *namespace.TxRef) bool {
		suffix, ofKey := strings.CutPrefix(stored, prefix)
		if born, kind, ok := versions.ParseName(suffix); ofKey && ok {
			if k := (&versions.Noncurrent{Name: suffix, Inode: e.Inode, Btime: born, Kind: kind}); match(k) {
				found, undecided = k, tx != nil
			}
		}
		return ofKey && found == nil
	})
	if undecided {
		return nil, r.awaitVersion(ctx, dir.id, prefix+found.Name)
	}
	return found, err
}

// awaitVersion waits for the transaction that adds or restores a version, and asks for another attempt.
func (r *resolver) awaitVersion(ctx context.Context, dir object.InodeID, name string) error {
	r.closeViews()
	_, _, err := r.Paths.WithVersions().Entries(ctx, dir, name)
	return cmp.Or(types.IgnoreStale(err), errVersionsChanged())
}

// placeVersions decides whether the deciding entry or participants add the versions of a name.
func (r *resolver) placeVersions(ctx context.Context, s *stepPlan, n *namePlan) (err error) {
	if n.saved == "" && n.marker == "" {
		return nil
	}
	if n.dir, err = r.dirOf(ctx, n.location.Bucket, n.location.Key); err != nil {
		return err
	}
	if n.copied {
		if n.staged, err = r.isLarge(ctx, n.file); err != nil {
			return err
		}
	}
	takesIDs := n.copied || n.marker != ""
	// Participants would need each missing version directory made first, by a transaction of its own.
	isCopyApart := s.Unlink != nil && n.copied && s.apart == apart{inode: true}
	n.inEntry = (s.local || isCopyApart) && n.location.Found() && !n.staged && !(takesIDs && r.reserve)
	switch {
	case len(n.dir.missing) == 0:
		n.inEntry = n.inEntry && n.dir.id.Partition() == r.partition && r.Coord.KnownSplit(n.dir.id) == nil
	case n.inEntry:
		n.dir.id = r.Coord.FragmentOf(n.dir.id, n.dir.missing[0])
		r.planDirs(n.location, n.dir)
	case !slices.ContainsFunc(r.unmade, func(u unmadeDirs) bool { return u.of.Parent == n.location.Parent && u.except == 0 }):
		r.unmade = append(r.unmade, unmadeDirs{n.location, 0})
	}
	if n.inEntry && isCopyApart {
		n.copyApart = &namespace.CopyApart{Type: n.file.Type}
	}
	// A participant sees the file as it is before the batch.
	if !n.inEntry && n.saved != "" && r.changed[n.named] {
		return errCut
	}
	// A Purge that makes an older version current would see neither this file nor its version.
	if r.files[n.at] != nil && n.latest != nil && n.latest.Inode != 0 {
		return errCut
	}
	return nil
}

// isLarge reports whether a file has too many extents for an entry to copy.
func (r *resolver) isLarge(ctx context.Context, file *object.Inode) (bool, error) {
	if file.Content.IsZero() {
		return false, nil
	}
	v, err := r.view(ctx, file.ID.Partition())
	if err != nil {
		return false, err
	}
	extents, next, err := v.Extents(file.Content, math.MaxUint64-1, 0, object.MaxFileSize, simhook.Size(simhook.EntryExtents, namespace.MaxExtents))
	return next >= 0 || namespace.CopyCost(extents) > namespace.MaxCopyCost, err
}

// planDirs leaves as many of the missing version directories to the entry as that can create.
func (r *resolver) planDirs(l *paths.Location, dir versionDir) {
	last := len(dir.missing)
	if r.planned[dirPath{dir.id, strings.Join(dir.missing, "/")}] {
		return
	}
	inEntry := 0
	if !r.reserve && len(r.planned)+last <= namespace.MaxVersionDirs/2 { // copies and markers take IDs too
		for inEntry < last && versions.PartitionAbove(l, inEntry) == r.partition {
			inEntry++
		}
		if inEntry < last || dir.id.Partition() != r.partition {
			inEntry = max(0, inEntry-1) // the first one in this partition has its name in another
		}
	}
	for levels := range last {
		r.planned[dirPath{dir.id, strings.Join(dir.missing[:levels+1], "/")}] = true
	}
	if inEntry < last {
		r.unmade = append(r.unmade, unmadeDirs{l, inEntry})
	}
}
