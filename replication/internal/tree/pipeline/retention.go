package pipeline

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file keeps mount retention from depending on a client's Revise. See DESIGN.md, "Mount retention".

// revisionGrace is how much earlier than a change the retention of its provisional copy may have begun.
const revisionGrace = time.Minute

// maxYield is how long a change waits for another one, whose version is saved but which may never come.
const maxYield = time.Second

// hasMountRetention reports whether any bucket has that setting.
func (p *Pipeline) hasMountRetention() bool {
	state := p.Cluster.State()
	return state != nil && slices.ContainsFunc(state.Versioned, func(v *control.Versioning) bool { return v.MountRetention })
}

// destroys reports whether a change may lose any of a file's content or of its description.
func (c *Change) destroys(file *object.Inode) bool {
	describes := func(a *namespace.SetAttr) bool { return a != nil && (a.SetMeta || a.ContentType != nil) }
	switch {
	case c.Splice != nil:
		return !c.Splice.Append && c.Splice.Offset < file.Size || describes(c.Splice.Attr)
	case c.SetAttr != nil && c.SetAttr.Size != nil:
		return *c.SetAttr.Size < file.Size || describes(c.SetAttr)
	}
	return true
}

// check evaluates the conditions of a change.
func (c *Change) check(file *object.Inode) error {
	switch {
	case c.Splice != nil:
		return c.Splice.Cond.Check(file)
	case c.SetAttr != nil:
		return c.SetAttr.Cond.Check(file)
	}
	return nil
}

// retainBefore precedes a change by inode ID. It returns mut without its Writer if the file goes on to have
// content of another session that no version has.
func (a *attempt) retainBefore(ctx context.Context, mut txn.Mutation, c *Change) (txn.Mutation, error) {
	if a.hasMountRetention() { // the conditions and the saved version must include what a mount has queued
		if _, err := a.Coord.GetAttrForClient(ctx, c.Inode); err != nil && !object.IsKind(err, object.KindStale) {
			return mut, err
		}
	}
	file, err := a.readRetained(ctx, c.Inode)
	if file == nil {
		return mut, err
	}
	mut.Retained = namespace.RetainedAs(file.Inode)
	switch {
	case !mut.Writer.IsZero() && file.Writer == mut.Writer:
	case c.destroys(file.Inode):
		if err := c.check(file.Inode); err != nil { // nobody could delete its version
			return mut, err
		}
		return mut, a.reviseRetained(txn.ForHolder(ctx), file, true) // a recall would wait for this very request
	case len(file.unsaved) == 0:
	case c.Splice != nil && c.Splice.Append: // it destroys no concurrent write either
		mut.Writer, mut.Retained = object.ClientID{}, &namespace.Retained{Inode: file.ID}
	default:
		mut.Writer = object.ClientID{}
	}
	mut.Retained.Yields = time.Since(a.began) < maxYield
	return mut, nil
}

// refuseWeakerLock refuses a retention that would take the place of a stricter or longer default, which the file
// is yet to get. set may be nil.
func (p *Pipeline) refuseWeakerLock(ctx context.Context, set *namespace.SetAttr) error {
	if set == nil || set.Retain == nil || set.Retain.Mode == object.NoRetention {
		return nil
	}
	file, err := p.readRetained(ctx, set.Inode)
	if file == nil {
		return err
	}
	for _, v := range file.awaited {
		weaker := set.Retain.Mode < v.Retain.Mode || set.Retain.Until < v.Retain.Until(p.Cluster.Now().Add(-revisionGrace).UnixNano())
		if weaker && !(set.Bypass && v.Retain.Mode == object.Governance) {
			return object.Errorf(object.KindPermission,
				"the object is locked: it gets the bucket's default retention when it is replaced or deleted, and its own may not be weaker or shorter")
		}
	}
	return nil
}

// RetainLinks saves a file in the buckets with mount retention that have links of it, before a Revise at a
// location. That may be nil.
func (p *Pipeline) RetainLinks(ctx context.Context, id object.InodeID, revised *paths.Location) error {
	file, err := p.readRetained(ctx, id)
	if file == nil {
		return err
	}
	if revised != nil {
		delete(file.unsaved, revised.Bucket)
	}
	return p.reviseRetained(ctx, file, false)
}

// retainedFile is a file with the buckets that may have to retain its content, and have no copy of it.
type retainedFile struct {
	*namespace.HintedInode
	unsaved map[object.InodeID]bool
	awaited []*control.Versioning // of all buckets whose retention it awaits
}

// readRetained returns nil if no bucket retains the file.
func (p *Pipeline) readRetained(ctx context.Context, id object.InodeID) (*retainedFile, error) {
	if !p.hasMountRetention() || txn.IsMirror(ctx) {
		return nil, nil
	}
	file := &retainedFile{}
	var before *namespace.HintedInode
	var marks namespace.Marks
	err := p.Coord.InView(ctx, id.Partition(), func(v *namespace.View) (err error) {
		if marks, err = v.Marks(); err != nil {
			return err
		}
		if file.HintedInode, err = v.HintedInode(id); file.HintedInode != nil && file.Previous != 0 {
			before, err = v.HintedInode(file.Previous)
		}
		return err
	})
	if err != nil || file.HintedInode == nil || file.Type != object.TypeRegular || file.Names() == 0 {
		return nil, err
	}
	buckets := file.Labels()
	if slices.ContainsFunc(buckets, marks.IsMoving) { // its directory may have moved to any of those
		buckets = slices.Concat(buckets, marks.Buckets)
	}
	for _, bucket := range buckets {
		v := p.Cluster.Versioning(bucket)
		if v == nil || !member.AwaitsRetention(v, file.Inode) {
			continue
		}
		file.awaited = append(file.awaited, v)
		if file.unsaved == nil {
			file.unsaved = map[object.InodeID]bool{}
		}
		until := v.Retain.Until(p.Cluster.Now().Add(-revisionGrace).UnixNano())
		copied := before != nil && before.Bucket == bucket && before.Copies(file.Inode) && before.Retain != nil && before.Retain.Until >= until
		if file.Size > 0 && (!copied || file.Saving) { // an abort would take that copy away
			file.unsaved[bucket] = true
		}
	}
	if file.unsaved == nil {
		return nil, nil
	}
	return file, nil
}

// reviseRetained saves a file under one of its names in each of those buckets.
func (p *Pipeline) reviseRetained(ctx context.Context, file *retainedFile, imminent bool) error {
	found := map[object.Spot]bool{}
	for _, at := range file.Hints {
		if len(file.unsaved) == 0 {
			break
		}
		l, err := p.locateHint(ctx, at, file.ID)
		if err != nil {
			return err
		} else if l == nil {
			continue
		}
		if found[object.Spot{Dir: l.Parent, Name: l.Name}] = true; file.unsaved[l.Bucket] {
			if _, err := p.Attempt(ctx, txn.Mutation{}, Step{Revise: &Revise{Inode: file.ID, Required: true, Imminent: imminent}, Location: l}); err != nil {
				return err
			}
			delete(file.unsaved, l.Bucket)
		}
	}
	missed := slices.ContainsFunc(file.Labels(), func(bucket object.InodeID) bool { return file.unsaved[bucket] })
	if missed && len(found) < int(file.Names()) { // a rename may be about to record the name
		return txn.Again(object.Errorf(object.KindConflict, "a bucket retains the versions of this file: open it by its name in that bucket"))
	}
	return nil
}

// locateHint returns the location of a path hint, or nil if that no longer leads to its file.
func (p *Pipeline) locateHint(ctx context.Context, at object.Spot, id object.InodeID) (*paths.Location, error) {
	l, err := p.Paths.LocateName(ctx, at.Dir, at.Name, func(object.InodeID) bool { return true })
	if l == nil {
		return nil, types.IgnoreStale(err)
	}
	if _, named, err := p.Paths.FileAt(ctx, l); named != id {
		return nil, types.IgnoreStale(err)
	}
	return l, nil
}
