package pipeline

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file reads what the planner needs, and follows the effects of queued steps on the later ones.

// requestPlan is the steps that an attempt will propose.
type requestPlan struct {
	rules
	partition object.PartitionID // that of the deciding entry
	steps     []stepPlan
	reserve   bool
}

// stepPlan is a step with the effects on its names, in the order of Step.transitions.
type stepPlan struct {
	Step
	names []namePlan
	// conditional means that the files at its names were read, and that it must change no others.
	conditional bool
	// local means that one step of a batch can check that, and apply the operation.
	local bool
	// unused is the condition for its spot, in case that is free.
	unused namespace.Unused
}

// namePlan is a transition, its effects, and where those go.
type namePlan struct {
	transition
	effects
	named object.InodeID // what the name leads to, also if it dangles
	dir   versionDir
	// inEntry means that the deciding entry adds the versions. staged marks a copy that is too large for that.
	inEntry, staged bool
	// copyApart is set if the entry names a copy that a participant makes. Each transaction gives it its ID.
	copyApart *namespace.CopyApart
}

// resolver reads for one plan. It changes nothing.
type resolver struct {
	*attempt
	requestPlan
	event string
	dirs  *paths.BatchLocator
	versionDirs

	// The effects of the steps so far:
	files     map[object.Spot]*object.Inode // what they have put at a name, or nil
	histories map[object.Spot]history
	born      map[object.InodeID]bool // the directories that they create
	changed   map[object.InodeID]bool // the files that they create, fill, rename or save
	run       runState
}

// errCut ends a plan before a step that needs the earlier ones committed.
var errCut = errors.New("the step starts another batch")

func errVersionsChanged() error {
	return txn.Again(object.Errorf(object.KindConflict, "the versions of a file changed concurrently"))
}

// replanIfOvertaken asks for another attempt if a version's name is taken, or its file or directory is gone.
func replanIfOvertaken(err error) error {
	if object.IsKind(err, object.KindStale) || object.IsKind(err, object.KindExists) {
		return errVersionsChanged()
	}
	return err
}

// resolve plans steps, and creates the version directories that their entry cannot. It may leave queued
// steps at the end out, as if they had been refused.
func (a *attempt) resolve(ctx context.Context, mut txn.Mutation, steps []Step) (*requestPlan, error) {
	if first := &steps[0]; first.Location == nil {
		if err := a.Coord.ConfirmSettingsIn(ctx, cmp.Or(first.Like, first.spot().Dir).Partition()); err != nil {
			return nil, err
		}
	}
	if s := &steps[0]; s.Link != nil && !a.Logged {
		if err := a.prepareLink(ctx, s); err != nil {
			return nil, err
		}
	}
	for made := false; ; made = true {
		r := &resolver{attempt: a, event: mut.Event}
		if err := r.planAll(ctx, mut, steps); err != nil || len(r.unmade) == 0 {
			return &r.requestPlan, err
		}
		if made {
			return nil, errVersionsChanged()
		}
		forRemoval := slices.ContainsFunc(steps, Step.takesName)
		for _, m := range r.unmade { // a recall of the mount's delegations would wait for this very request
			if err := a.Versions.MakeDirs(txn.ForHolder(ctx), m.of, m.except, forRemoval); err != nil {
				return nil, err
			}
		}
	}
}

func (r *resolver) planAll(ctx context.Context, mut txn.Mutation, steps []Step) error {
	first := &steps[0]
	r.requestPlan = requestPlan{partition: cmp.Or(first.Like, first.spot().Dir).Partition(), reserve: r.Reserve, steps: make([]stepPlan, len(steps)),
		rules: rules{now: r.Cluster.Now().UnixNano(), earliest: r.Cluster.Earliest().UnixNano(), movesDirectory: first.movesDirectory()}}
	for i := range steps {
		r.steps[i].Step = steps[i]
	}
	if !r.hasSettings() && !r.isSeenElsewhere(first) {
		return nil
	}
	r.dirs, r.versionDirs = r.locator(ctx, mut, steps), r.newVersionDirs()
	defer r.closeViews()
	if r.isSeries() {
		r.files, r.histories = map[object.Spot]*object.Inode{}, map[object.Spot]history{}
		r.born, r.changed = map[object.InodeID]bool{}, map[object.InodeID]bool{}
	}
	for i := range r.steps {
		err := r.planStep(ctx, &r.steps[i])
		if err == nil && r.Logged {
			err = r.completeRunStep(ctx, &r.steps[i])
		}
		switch {
		case err != nil && i == 0:
			return err
		case err != nil: // an error belongs to the first step, so the mount has to send this one again
			r.steps, r.reserve = r.steps[:i], false
			return nil
		case r.bulk:
			r.follow(&r.steps[i])
		}
	}
	return nil
}

// takesName reports whether a step removes or renames something.
func (s Step) takesName() bool { return s.Unlink != nil || s.Move != nil }

func (s *Step) movesDirectory() bool {
	rn := s.Rename
	return rn != nil && (rn.Moving.Type == object.TypeDirectory || rn.Other != nil && rn.Other.Type == object.TypeDirectory)
}

// ignoresVersions reports whether a step needs its keys only for events, and so must not fail without them.
func (s *Step) ignoresVersions() bool {
	return s.Link != nil || s.movesDirectory() && s.Rename.Other == nil && s.Rename.Whiteout == nil
}

// isSeenElsewhere reports whether the entry of a single step cannot check the state of its file.
func (r *resolver) isSeenElsewhere(s *Step) bool {
	return !r.isSeries() && s.Seen != nil && s.Seen.Inode.Partition() != r.partition
}

func (r *resolver) planStep(ctx context.Context, s *stepPlan) (err error) {
	s.conditional = r.isSeenElsewhere(&s.Step)
	for _, t := range s.transitions(r.event) {
		if t.location == nil {
			if t.location, err = r.dirs.Locate(t.at.Dir, t.at.Name); err != nil {
				return err
			}
		}
		t.settings = r.settingsAt(ctx, t.location)
		t.versioning = s.Import.versioning(t.versioning)
		s.conditional = s.conditional || t.versioning != nil && (t.losesFile() || t.arrival == moved && !t.incoming.IsDir())
		s.conditional = s.conditional || r.Logged && s.Revise != nil && t.webhook != nil
		s.names = append(s.names, namePlan{transition: t})
	}
	if s.conditional {
		r.versioned = true
		if err := r.readFiles(ctx, s); err != nil {
			return err
		}
		s.local = r.isLocal(s)
	}
	if err := r.requireUnused(ctx, s); err != nil {
		return err
	}
	for i := range s.names {
		n := &s.names[i]
		r.describeIncoming(ctx, n)
		if err := cmp.Or(r.check(&n.transition), r.readHistory(ctx, &n.transition), r.readOvertaken(ctx, &n.transition)); err != nil {
			return err
		}
		n.effects = r.plan(&n.transition)
		if err := r.checkRetention(&n.effects); err != nil {
			return err
		}
		if err := r.placeVersions(ctx, s, n); err != nil {
			return err
		}
	}
	return nil
}

func (t *transition) losesFile() bool { return t.departure != stays && !t.wasDir }

// isLocal reports whether a conditional step can be a step of a batch.
func (r *resolver) isLocal(s *stepPlan) bool {
	if r.isSeries() {
		return s.Host == 0 && s.apart == apart{}
	}
	if rn := s.Rename; rn != nil && (rn.Other != nil || rn.Whiteout != nil) {
		return false
	}
	return !slices.ContainsFunc(s.names, func(n namePlan) bool {
		needsFile := n.file != nil || n.departure == renamed
		return n.at.Dir.Partition() != r.partition || needsFile && n.named.Partition() != r.partition
	})
}

// describeIncoming reads an existing file for its event. The change itself may not need that partition,
// and does not fail for it.
func (r *resolver) describeIncoming(ctx context.Context, n *namePlan) {
	if n.webhook == nil || n.arrival < moved || n.incoming.Change != 0 || n.incoming.IsDir() {
		return
	}
	if r.Logged {
		if file, _ := r.fileInRun(ctx, n.incoming.ID); file != nil {
			n.incoming = file
		}
		return
	}
	ctx, cancel := context.WithTimeout(ctx, webhooks.LocateTimeout)
	defer cancel()
	file, err := r.Coord.GetAttr(ctx, n.incoming.ID)
	if err == nil {
		n.incoming = file
	}
	r.Background.LogFailure("reading the object size for a webhook event", types.IgnoreStale(err))
}

// follow records the effects of an unlink on the later ones of its bulk.
func (r *resolver) follow(s *stepPlan) {
	n := &s.names[0]
	if n.versioning == nil {
		return
	}
	if n.saved != "" {
		r.changed[n.named] = true
	}
	r.files[n.at], r.histories[n.at] = nil, n.history.after(&n.effects)
}

// after returns the history of a key once some effects are applied. New versions have no inode yet.
func (h history) after(e *effects) history {
	if h.null != nil && slices.ContainsFunc(e.superseded, func(k *versions.Noncurrent) bool { return k.Name == h.null.Name }) {
		h.null = nil
	}
	for _, suffix := range [...]string{e.saved, e.marker} {
		if born, kind, ok := versions.ParseName(suffix); ok {
			added := &versions.Noncurrent{Name: suffix, Btime: born, Kind: kind}
			if added.IsNull() {
				h.null = added
			}
			if h.latest == nil || born > h.latest.Btime {
				h.latest = added
			}
		}
	}
	h.namesake, h.provisional = 0, nil
	return h
}
