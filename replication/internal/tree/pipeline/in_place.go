package pipeline

import (
	"cmp"
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Change changes the content or the attributes of an inode in place, by one of its operations. A mount
// has saved the version and named the key for events when it opened the file.
type Change struct {
	Inode    object.InodeID
	Splice   *namespace.Splice
	SetAttr  *namespace.SetAttr
	SetXattr *namespace.SetXattr
	// Draft begins a draft of the file, and Publish ends one.
	Draft   *namespace.Draft
	Publish *namespace.Publish
	// Charge, if set, takes the place of the growth that the operation shows.
	Charge *Charge
}

// Charge is growth, and the mutation of the client whose grant it spends.
type Charge struct {
	quota.Growth
	Client txn.Mutation
}

func (a *attempt) commitInPlace(ctx context.Context, mut txn.Mutation, s *Step) (*namespace.Result, error) {
	mut, done, err := a.spend(ctx, mut, s)
	if err != nil {
		return nil, err
	}
	defer done()
	c, id := s.Change, s.Change.Inode.Partition()
	if err := a.refuseWeakerLock(ctx, c.SetAttr); err != nil {
		return nil, err
	}
	cmd := &namespace.Command{Splice: c.Splice, SetAttr: c.SetAttr, SetXattr: c.SetXattr, Draft: c.Draft}
	if s.Key == nil && (createsVersion(cmd) || c.Publish != nil && !c.Publish.Discard) {
		if err := a.Notices.WatchByHints(ctx, mut, c.Inode); err != nil {
			return nil, err
		}
		if mut, err = a.retainBefore(ctx, mut, c); err != nil {
			return nil, err
		}
	}
	if c.SetAttr != nil {
		ctx = a.Coord.InSplit(ctx, c.Inode)
	}
	if sp := c.Splice; sp != nil && sp.Existing {
		if owners := content.ForeignOwners(sp.Extents, id); len(owners) > 0 { // it takes references to their chunks
			return a.Coord.Transact(ctx, mut, txn.Transaction{
				Operations: content.RefOperations(sp.Extents, owners, false), Decider: id, FinishLazily: true,
				Decide: func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Splice: sp} },
			})
		}
	}
	switch {
	case c.Publish != nil:
		return a.publish(ctx, mut, c.Publish)
	case s.Location != nil:
		return a.commitUnderKey(ctx, mut, *s.Location, c.Inode, cmd)
	case s.Key != nil:
		l, err := a.Paths.LocateForChange(ctx, s.Key.Bucket, s.Key.Key)
		if err != nil {
			return nil, err
		}
		return a.commitUnderKey(ctx, mut, l, c.Inode, cmd)
	}
	return a.Coord.Commit(ctx, mut, id, cmd)
}

// publish proposes a Publish until its draft has ended.
func (a *attempt) publish(ctx context.Context, mut txn.Mutation, c *namespace.Publish) (*namespace.Result, error) {
	for reached := int64(0); ; {
		r, err := a.Coord.Commit(ctx, mut, c.Inode.Partition(), &namespace.Command{Publish: c})
		switch {
		case errors.Is(err, txn.ErrAgain):
			return r, cmp.Or(a.encryptDraft(ctx, c), err)
		case err != nil || !r.Partial:
			return r, err
		case r.Offset <= reached:
			return nil, object.Errorf(object.KindConflict, "the draft changed while it was being published: publish it again")
		}
		reached, a.partial = r.Offset, append(a.partial, r.Inode.Version)
		mut.Flush = nil // a refusal would leave a part of the draft
		if mut.Retained != nil {
			mut.Retained = namespace.RetainedAs(r.Inode)
		}
	}
}

// commitUnderKey applies a change if a key still names the file, with its version and its event. The same
// entry checks the name if it can; otherwise the name is under an intent lock during the change. See
// ../DESIGN.md, "Operations by key".
func (a *attempt) commitUnderKey(
	ctx context.Context, mut txn.Mutation, l paths.Location, ino object.InodeID, cmd *namespace.Command,
) (_ *namespace.Result, err error) {
	if !l.Found() {
		if err := a.Paths.Recheck(ctx, &l); err != nil {
			return nil, err
		}
		return nil, types.ErrNoObject()
	}
	name := &namespace.Named{Dir: l.Dir, Name: l.Name, Inode: ino}
	if l.IsDir {
		name.Name += "/"
	}
	if createsVersion(cmd) && !l.IsDir {
		if err := cmp.Or(a.watch(ctx, &l, ino), a.RetainLinks(ctx, ino, &l)); err != nil {
			return nil, err
		}
	}
	var verify func(context.Context, namespace.TxID) error
	if a.Cluster.Versioning(l.Bucket) != nil && createsVersion(cmd) && !l.IsDir {
		a.versioned = true
		if verify, err = a.saveVersion(ctx, &l, ino, cmd); err != nil {
			return nil, a.Paths.ConfirmRefusal(ctx, &l, err)
		}
	}
	if verify == nil && l.Dir.Partition() == ino.Partition() {
		cmd.Named = name
		return a.Coord.Commit(ctx, mut.Via(l.Via), ino.Partition(), cmd)
	}
	return a.Coord.Transact(ctx, mut, txn.Transaction{
		Operations:   []txn.Operation{{Partition: l.Dir.Partition(), Do: namespace.Half{Stay: name}}},
		Decider:      ino.Partition(),
		Via:          l.Via,
		BeforeDecide: verify,
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{Splice: cmd.Splice, SetAttr: cmd.SetAttr, SetXattr: cmd.SetXattr}
		},
	})
}

// watch has writes to a file reported under its key, if the key's bucket has a webhook.
func (a *attempt) watch(ctx context.Context, l *paths.Location, ino object.InodeID) error {
	if a.Cluster.Webhook(l.Bucket) == nil {
		return nil
	}
	return a.Notices.Watch(ctx, ino, l.Dir, l.Name)
}

// createsVersion reports whether a command changes content, content type or metadata. Mode, owner,
// times and extended attributes, including S3 tags, are not versioned.
func createsVersion(cmd *namespace.Command) bool {
	a := cmd.SetAttr
	return cmd.Splice != nil || a != nil && (a.Size != nil || a.ContentType != nil || a.SetMeta)
}

// saveVersion saves the file at l as a noncurrent version before cmd changes it in place. Call
// verify under the intent lock on the name, which blocks other writers by key. It returns
// txn.ErrAgain if the file changed after it was saved.
func (a *attempt) saveVersion(
	ctx context.Context, l *paths.Location, ino object.InodeID, cmd *namespace.Command,
) (verify func(context.Context, namespace.TxID) error, err error) {
	saved, _, err := a.Paths.InodeAt(ctx, l)
	if err != nil || saved == nil || saved.ID != ino {
		return nil, err // the commit reports what happened to the file
	}
	if !member.SavesVersion(a.Cluster.Versioning(l.Bucket), saved) {
		return nil, nil
	}
	if cmd.Splice != nil {
		if err := cmd.Splice.Cond.Check(saved); err != nil {
			return nil, err
		}
	}
	if _, err := a.Attempt(ctx, txn.Mutation{}, Step{Revise: &Revise{Inode: ino, Version: saved.Version}, Location: l}); err != nil {
		return nil, err
	}
	return func(ctx context.Context, _ namespace.TxID) error {
		current, err := a.Coord.GetAttr(ctx, ino)
		if err == nil && versions.Changed(saved, current) {
			return versions.ErrChanged()
		}
		return types.IgnoreStale(err)
	}, nil
}

// proposeRevision commits a Revise as a change of the file's birth time. Only its plan shows whether it
// adds a file.
func (a *attempt) proposeRevision(ctx context.Context, mut txn.Mutation, pl *requestPlan, others *participants) (r *namespace.Result, err error) {
	s := &pl.steps[0]
	if len(s.names) == 0 || s.names[0].birth == nil {
		return &namespace.Result{}, nil
	}
	n := &s.names[0]
	if n.saved == "" && n.attrs.Retain != nil {
		extend := &namespace.SetAttr{Inode: n.provisional.ID, Retain: n.attrs.Retain, Bypass: true}
		if _, err := a.Coord.Apply(ctx, extend.Inode.Partition(), &namespace.Command{SetAttr: extend}); object.IsKind(err, object.KindPermission) {
			return nil, errVersionsChanged() // another has extended it further
		} else if err != nil {
			return nil, replanIfOvertaken(err)
		}
	}
	s.SetAttr = &namespace.SetAttr{Inode: n.named, Born: n.birth.Btime, Null: n.birth.Null, KeepCtime: true}
	s.SetAttr.Unlocked, s.SetAttr.Succeeds = n.versioning.Locks && !n.succeeds, n.succeeds
	if n.versioning.MountRetention { // an old file may lack the hint
		s.SetAttr.Hint, s.SetAttr.AwaitChange = new(n.at), s.Revise.Imminent
	}
	if s.SetAttr.Cond.Version = s.Revise.Version; n.saved == "" { // it relies on an earlier copy
		s.SetAttr.Cond.Version = cmp.Or(s.Revise.Version, n.file.Version)
	} else {
		g := a.growth(n.at.Dir, nil, 0)
		g.Partition, g.Accepted = n.named.Partition(), s.Revise.Accepted
		spending, done, err := a.Quota.Spend(ctx, mut, g)
		if err != nil {
			return nil, err
		}
		defer done()
		mut = spending
	}
	s.local = s.local && (n.inEntry || n.saved == "")
	if s.local {
		r, err = a.proposeBatch(ctx, mut, pl, others)
	} else {
		stay := namespace.Half{Stay: &namespace.Named{Dir: n.at.Dir, Name: n.at.Name, Inode: n.named}}
		r, err = a.Coord.Transact(ctx, others.enlist(mut), txn.Transaction{
			Operations: []txn.Operation{{Partition: pl.partition, Do: stay}}, Decider: n.named.Partition(), Via: s.via(),
			Decide: func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{SetAttr: s.SetAttr} },
		})
	}
	if object.IsKind(err, object.KindPrecondition) || object.IsKind(err, object.KindNotFound) || object.IsKind(err, object.KindConflict) {
		err = versions.ErrChanged()
	}
	return r, err
}
