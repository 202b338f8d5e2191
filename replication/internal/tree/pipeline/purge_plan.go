package pipeline

import (
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file is the planner's part for a Purge. It reads nothing and changes nothing.

// purgePlan is what the deletion of a version does to its key.
type purgePlan struct {
	rules
	*lineage
	// unlinks means that the current file loses its name.
	unlinks bool
	dropped []*storedVersion
	// hidesCopy means that one of those is dropped because it equals the target.
	hidesCopy bool
	restored  *storedVersion
	// witness is the version because of which none is restored. It must outlast the commit.
	witness *storedVersion
	// marker is the suffix of an implied delete marker, which is stored so that it keeps its ID.
	marker string
	// preliminary means that it drops only what listings hide, and that another attempt deletes the target.
	preliminary bool
}

func (h *lineage) isCurrent() bool { return h.current != nil && h.target == h.current }

func (h *lineage) impliesMarker() bool {
	return h.current == nil && h.newest != nil && !h.newest.IsMarker()
}

func (r rules) planPurge(h *lineage) (*purgePlan, error) {
	pl, v := &purgePlan{rules: r, lineage: h, unlinks: h.isCurrent()}, h.versioning
	if pl.unlinks && member.AwaitsRetention(v, h.current.file) && !(h.bypass && v.Retain.Mode == object.Governance) {
		return nil, object.Errorf(object.KindPermission,
			"the object is locked: it gets the bucket's default retention when it is replaced or deleted, and this version stays until that has ended")
	}
	switch below := pl.dropTarget(); {
	case below == nil || h.Expired != 0:
	case pl.unlinks || h.target == nil:
		pl.uncover(below)
	case !h.target.IsMarker():
		if h.impliesMarker() && h.target.Name == h.newest.Name {
			pl.marker = versions.ImpliedMarker(&h.target.Noncurrent)
		}
	case h.target.Name != h.newest.Name:
		pl.witness = h.newest
	case h.current != nil:
		pl.witness = h.current
	default:
		pl.uncover(below)
	}
	if k := h.superseded; k != nil && !h.current.file.Retain.Holds(r.earliest, h.bypass) &&
		!slices.ContainsFunc(pl.dropped, func(v *storedVersion) bool { return v.Name == k.Name }) {
		// It would return with the deleted ID.
		return &purgePlan{rules: r, lineage: h, dropped: []*storedVersion{k}, witness: h.current, preliminary: true}, nil
	}
	return pl, nil
}

// dropTarget drops the target and the versions that it hides, which would take its place. It returns the
// version below them, or nil.
func (pl *purgePlan) dropTarget() *storedVersion {
	target, older := pl.target, pl.older
	if target != nil && !pl.unlinks {
		pl.dropped = append(pl.dropped, target)
	}
	if target != nil && target.file != nil && len(older) > 0 && older[0].file != nil && versions.Hides(target.file, older[0].file) {
		pl.dropped, pl.hidesCopy, older = append(pl.dropped, older[0]), true, older[1:]
	}
	if pl.unlinks && len(older) > 0 && older[0].Name == versions.NameOf(pl.versioning, target.file) {
		// An unfinished change has left it, unless it is another file with the same birth time.
		if saved := older[0].file; saved == nil || saved.CopyOf == target.Inode {
			pl.dropped, older = append(pl.dropped, older[0]), older[1:]
		}
	}
	return cmp.Or(older...)
}

// uncover makes a version the latest.
func (pl *purgePlan) uncover(v *storedVersion) {
	switch {
	case v.IsMarker():
		pl.witness = v
	case v.Inode == pl.named && pl.unlinks && v.Name != versions.NameOf(pl.versioning, pl.current.file):
		// An earlier protocol has saved the same file under an older ID. It would return with the deleted one.
	case v.Inode == pl.named: // an earlier protocol has linked the file, and an inode takes only one Hold
		pl.preliminary = pl.unlinks
		pl.unlinks, pl.witness, pl.dropped = false, pl.current, append(pl.dropped, v)
	default:
		pl.restored = v
	}
}

// events reports the deletion with its version ID, and a version that returns as a copy.
func (pl *purgePlan) events() []namespace.Notice {
	var e effects
	var deleted namespace.Object
	if !pl.preliminary {
		deleted.Version = pl.ID
	} else if pl.unlinks && pl.restored == nil {
		deleted = namespace.ObjectOf(pl.current.file)
	}
	if n, wanted := webhooks.For(pl.webhook, pl.location, false, webhooks.EventDelete, deleted); wanted && deleted != (namespace.Object{}) {
		e.events = append(e.events, n)
	}
	if pl.webhook != nil && pl.restored != nil && pl.restored.file != nil {
		pl.planEvents(&transition{location: pl.location, settings: pl.settings, arrival: restored, incoming: pl.restored.file}, &e)
	}
	return e.events
}
