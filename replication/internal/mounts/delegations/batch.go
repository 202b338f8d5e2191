package delegations

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/files"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Op is the operation of a Call.
type Op int

// The operations.
const (
	OpCreate  Op = iota + 1 // of Node, with the reserved ID Inode, Attr and Content
	OpUnlink                // of Name, which must lead to Inode
	OpRename                // of Name, which must lead to Inode, to the unused NewName in Dir
	OpSetAttr               // of Dir itself
	OpClaim                 // of Dir, marking Names and Subdirs
	OpRmdir                 // of Name, which must lead to the empty directory Inode
	OpFill                  // of the empty file Inode, which Name must lead to, with Content and Attr
)

// Call is one call that a holder has queued.
type Call struct {
	Op         Op
	Dir, Inode object.InodeID
	// Part, if set, is Dir or a fragment of it, and says that Dir is split. The call is then decided in
	// the partition of Part, which has its Inode unless it unlinks that.
	Part           object.InodeID
	Name, NewName  string
	Names, Subdirs []string
	At             int64
	Node           types.NewNode
	Attr           types.SetAttr // mode, owner, group and times
	Content        []byte
	Unfilled       bool // of a new file: its name is marked until an OpFill
	Overtakes      int  // see pipeline.Step
	// SeenChange and SeenCtime, unless 0, make the call conditional on that state of the inode that
	// it unlinks, renames, fills or sets attributes of. In a create, SeenCtime alone is the new inode's
	// ctime, which programs may have seen.
	SeenChange uint64
	SeenCtime  int64

	unbound namespace.HolderID // see namespace.DelegatedPut
}

// Batch is a run of calls in one partition. Reserve asks for inode IDs there.
type Batch struct {
	Calls   []Call
	Reserve bool
	// Unconditional marks an older mount, whose queued unlinks could remove a newer file. It gets no
	// claim that it asks for by itself, and so stops queueing.
	Unconditional bool
}

// Applied is the result of a Batch.
type Applied struct {
	Calls int // from the first on, and at least that one
	// Index is the entry that applied all calls and granted the claims and IDs, or else 0.
	Index uint64
	// Entry is the entry that applied Calls, or 0 if they changed nothing.
	Entry uint64
	// Inodes are those that the applied calls changed, as read afterwards. Some may be missing.
	Inodes []*object.Inode
	// Claims are those that a claim of a split directory has made besides that of its Part. A replayed
	// result lacks them.
	Claims []namespace.ClaimRef
}

// ApplyBatch applies a prefix of the calls of the holder of ctx, in one entry. An error means that
// it has applied none.
func (svc *Service) ApplyBatch(ctx context.Context, mut txn.Mutation, b Batch) (Applied, error) {
	if err := b.check(); err != nil {
		return Applied{}, err
	}
	ctx, unbound := svc.Coord.PinHolder(ctx)
	b.Calls = slices.Clone(b.Calls)
	for i := range b.Calls {
		b.Calls[i].unbound = unbound
	}
	if _, err := svc.requireHolder(ctx); err != nil {
		return Applied{}, err
	}
	if b.Unconditional && len(b.Calls) == 1 && b.Calls[0].Op == OpClaim {
		return Applied{Calls: 1}, nil
	}
	if slices.ContainsFunc(b.Calls, func(c Call) bool { return c.SeenChange != 0 }) {
		if err := svc.Coord.Require(ctx, formats.QueuedConditions); err != nil {
			return Applied{}, err
		}
	}
	if slices.ContainsFunc(b.Calls, Call.needsTrees) {
		if err := svc.Coord.Require(ctx, formats.QueuedTrees); err != nil {
			return Applied{}, err
		}
	}
	mut = mut.In(b.Calls[0].Dir)
	r, err := svc.Coord.StoredResult(ctx, mut)
	var claims []namespace.ClaimRef
	if err == nil && r == nil {
		r, claims, err = svc.applyCalls(ctx, mut, b)
	}
	if err != nil {
		return Applied{}, err
	}
	out, err := svc.outcome(ctx, mut, b, r)
	out.Claims = claims
	return out, err
}

// ReplayBatch returns what an earlier attempt with the same token has applied, if anything.
func (svc *Service) ReplayBatch(ctx context.Context, mut txn.Mutation, b Batch) (Applied, error) {
	if b.check() != nil {
		return Applied{}, nil
	}
	r, err := svc.Coord.StoredResult(ctx, mut.In(b.Calls[0].Dir))
	if err != nil || r == nil {
		return Applied{}, err
	}
	return svc.outcome(ctx, mut, b, r)
}

// outcome interprets the result of a batch's entry.
func (svc *Service) outcome(ctx context.Context, mut txn.Mutation, b Batch, r *namespace.Result) (Applied, error) {
	if err := r.Err(); err != nil {
		return Applied{}, err
	}
	// A retry gets the stored result of a call that was applied alone. That has no length, or that of a
	// write, or that of a batch of one step which has reserved nothing.
	steps := int(r.Length)
	if r.Inode != nil {
		steps = 0
	}
	out := Applied{Calls: min(max(steps, 1), len(b.Calls)), Entry: r.Index}
	doubtful := mut.Token.Retry && b.Reserve && steps == 1 && b.Calls[0].Op != OpClaim
	if steps == len(b.Calls) && (!doubtful || svc.hasReserved(ctx, b.Calls[0].partition(), r.Index)) {
		out.Index = r.Index
	}
	out.Inodes = svc.readChanged(ctx, b.Calls[:out.Calls])
	return out, nil
}

// hasReserved reports whether an entry is known to have reserved inode IDs for the holder of ctx.
func (svc *Service) hasReserved(ctx context.Context, id object.PartitionID, index uint64) (reserved bool) {
	err := svc.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
		reserved, err = v.IsReserved(svc.Coord.Holder(ctx), object.NewInodeID(id, index, 1))
		return err
	})
	return err == nil && reserved
}

func (c Call) needsTrees() bool {
	return c.Op == OpRmdir || c.Op == OpFill || c.Unfilled || len(c.Subdirs) > 0 || c.Node.Type == object.TypeSymlink
}

func (b Batch) check() error {
	if len(b.Calls) == 0 || len(b.Calls) > namespace.MaxSteps {
		return object.Errorf(object.KindInvalid, "a batch has 1 to %d calls", namespace.MaxSteps)
	}
	for _, c := range b.Calls {
		names := slices.Concat(c.Names, c.Subdirs)
		switch c.Op {
		case OpCreate, OpUnlink, OpRmdir, OpFill:
			names = []string{c.Name}
		case OpRename:
			names = []string{c.Name, c.NewName}
		}
		for _, name := range names {
			if err := paths.CheckName(name); err != nil {
				return err
			}
		}
		a, isFile, isLink := c.Attr, c.Node.Type == object.TypeRegular, c.Node.Type == object.TypeSymlink
		switch id := c.partition(); {
		case id == object.Control || c.Dir.Partition() == object.Control || id != b.Calls[0].partition():
			return object.Errorf(object.KindInvalid, "the directories of a batch must be in one data partition")
		case c.Part != 0 && (c.Op == OpSetAttr || c.Op == OpRename && c.Name == c.NewName):
			return object.Errorf(object.KindInvalid, "a batch sets no attributes of a split directory, and renames no name in it to itself")
		case c.Part != 0 && c.Op == OpUnlink && (c.SeenChange == 0 || c.Inode.Partition() == object.Control):
			return object.Errorf(object.KindInvalid, "the unlink of %q in a split directory needs the ID and the state of its file", c.Name)
		case c.Op != OpSetAttr && c.Op != OpClaim && (c.Inode == 0 || c.Inode.Partition() != id && (c.Part == 0 || c.Op != OpUnlink)):
			return object.Errorf(object.KindInvalid, "the call on %q needs an inode ID in its directory's partition", c.Name)
		case a.Size != nil || a.ContentType != nil || a.Meta != nil || len(c.Node.Xattrs) > 0 || c.Node.ETag != "":
			return object.Errorf(object.KindInvalid, "a batch can set only the mode, owner, group and times")
		case c.Op == OpCreate && !isFile && !isLink && c.Node.Type != object.TypeDirectory:
			return object.Errorf(object.KindInvalid, "a batch creates only regular files, directories and symbolic links")
		case isLink && (c.Node.Target == "" || len(c.Node.Target) > object.MaxSymlink):
			return object.Errorf(object.KindInvalid, "a symlink target must have 1 to %d bytes", object.MaxSymlink)
		case c.Op == OpFill && len(c.Content) == 0:
			return object.Errorf(object.KindInvalid, "the call that fills %q has no content", c.Name)
		case c.Op != OpFill && (len(c.Content) > 0 || c.Unfilled) && (c.Op != OpCreate || !isFile):
			return object.Errorf(object.KindInvalid, "only a new regular file has content")
		}
	}
	return nil
}

func (svc *Service) applyCalls(ctx context.Context, mut txn.Mutation, b Batch) (_ *namespace.Result, claims []namespace.ClaimRef, err error) {
	if err := svc.Coord.ConfirmSettingsIn(ctx, b.Calls[0].partition()); err != nil {
		return nil, nil, err
	}
	// like maps each directory to its part or, if the batch creates it, to that of an ancestor that exists.
	like, calls := map[object.InodeID]object.InodeID{}, oneTransaction(b.Calls)
	var readOnly object.InodeID // its fence must not refuse the calls of other buckets
	for i, c := range calls {
		together := true
		if like[c.Dir] == 0 {
			bucket, ok := svc.mayBatch(ctx, c.Dir)
			if i == 0 {
				readOnly = bucket
			}
			together = ok && bucket == readOnly && (readOnly == 0 || i > 0 || c.Op != OpClaim)
		}
		if c.Part != 0 && (i == 0 || c.Part != calls[i-1].Part || c.Dir != calls[i-1].Dir) {
			if err = svc.checkPart(ctx, c.Dir, c.Part); err != nil && i == 0 {
				return nil, nil, err
			}
		}
		// A refused unlink must not take the calls before it along.
		if err != nil || !together || svc.wasSplit(c) || c.Op == OpUnlink && svc.Coord.CheckRemoval(ctx) != nil {
			calls = calls[:i]
			break
		}
		if like[c.Dir] = cmp.Or(like[c.Dir], c.Part, c.Dir); c.Op == OpCreate && like[c.Inode] == 0 {
			like[c.Inode] = like[c.Dir]
		}
	}
	if readOnly != 0 && len(calls) <= 1 && b.Calls[0].Op != OpClaim {
		if err := svc.AnnounceCall(ctx, b.Calls[0].partition()); err != nil {
			r, err := svc.Coord.Refuse(ctx, mut, err)
			return r, nil, err
		}
	}
	if len(calls) > 0 {
		if c := calls[0]; c.Op == OpClaim && c.Part != 0 {
			if claims, err = svc.claimParts(ctx, mut, c); err != nil {
				return nil, nil, err
			}
		}
		r, err := svc.commitCalls(ctx, mut, calls, like, b.Reserve && len(calls) == len(b.Calls))
		if !errors.Is(err, pipeline.ErrSplit) || types.IsIndeterminate(err) {
			return r, claims, err
		}
	}
	if err = svc.applyAlone(ctx, mut, b.Calls[0]); err != nil {
		r, err := svc.Coord.Refuse(ctx, mut, err)
		return r, nil, err
	}
	r, err := svc.resultAlone(ctx, mut, b.Calls[0])
	return r, nil, err
}

// resultAlone returns the result of a call that applyAlone has applied. The holder needs its entry
// for the conditions of its later calls.
func (svc *Service) resultAlone(ctx context.Context, mut txn.Mutation, c Call) (*namespace.Result, error) {
	first := !mut.Token.Retry
	mut.Token.Retry = !first || c.Op != OpClaim // a claim has no entry
	r, err := svc.Coord.StoredResult(ctx, mut)
	if r != nil && first { // otherwise an earlier attempt may have applied more
		r = &namespace.Result{Index: r.Index}
	}
	return cmp.Or(r, &namespace.Result{}), err
}

// wasSplit reports whether a call is known to change or remove a directory that was split after it was queued.
func (svc *Service) wasSplit(c Call) bool {
	return c.Part == 0 && svc.Coord.KnownSplit(c.Dir) != nil || c.Op == OpRmdir && svc.Coord.KnownSplit(c.Inode) != nil
}

// commitCalls applies a prefix of the calls together. like maps each directory to one that exists.
func (svc *Service) commitCalls(
	ctx context.Context, mut txn.Mutation, calls []Call, like map[object.InodeID]object.InodeID, reserve bool,
) (*namespace.Result, error) {
	steps := make([]pipeline.Step, len(calls))
	for i, c := range calls {
		steps[i] = svc.step(c)
		steps[i].Like, steps[i].Host, steps[i].Overtakes = like[c.Dir], c.Part, c.Overtakes
	}
	if c := calls[0]; c.Op == OpClaim && c.Part != 0 { // claimParts has done the rest
		steps[0].Claim, steps[0].Host = &namespace.ClaimNames{Dir: c.Part, Part: true}, 0
	}
	out, err := svc.Pipeline.Run(ctx, mut, pipeline.Request{Steps: steps, Queued: true, Reserve: reserve})
	return out.Result, err
}

// maxCtimeSkew is how far from the node's clock the ctime of a queued create may be. A backup that
// selects files by ctime must still find one that was queued throughout an outage.
const maxCtimeSkew = 30 * time.Second

// step returns a call as a step of the pipeline.
func (svc *Service) step(c Call) (step pipeline.Step) {
	if c.Op == OpCreate {
		step = files.CreateStep(c.Dir, c.Name, c.Node, svc.Cluster.Now())
	}
	if step.At = c.At; len(c.Content) > 0 {
		step.Body = svc.Files.WriteBody(bytes.NewReader(c.Content), int64(len(c.Content)))
	}
	if c.Op == OpUnlink || c.Op == OpRename || c.Op == OpFill {
		step.Named = &namespace.Named{Dir: c.Dir, Name: c.Name, Inode: c.Inode}
	}
	switch seen := (namespace.Seen{Inode: c.Inode, Change: c.SeenChange, Ctime: c.SeenCtime}); {
	case seen.Change == 0:
	case step.Named != nil:
		step.Seen = &seen
	case c.Op == OpSetAttr:
		seen.Inode = c.Dir // only that is authorized
		step.Seen = &seen
	}
	a := c.Attr
	attrOf := func(id object.InodeID) *namespace.SetAttr {
		return &namespace.SetAttr{Inode: id, Mode: a.Mode, UID: a.UID, GID: a.GID, Atime: a.Atime, Mtime: a.Mtime}
	}
	switch c.Op {
	case OpCreate:
		step.Put.Delegated = &namespace.DelegatedPut{ID: c.Inode, Unbound: c.unbound, Batched: true, Unfilled: c.Unfilled,
			Attr: &namespace.NewAttr{Mode: a.Mode, UID: a.UID, GID: a.GID, Atime: a.Atime, Mtime: a.Mtime}}
		if node := &step.Put.Node; c.SeenCtime > node.Ctime-int64(maxCtimeSkew) && c.SeenCtime < node.Ctime+int64(maxCtimeSkew) {
			node.Ctime = c.SeenCtime
		}
	case OpUnlink:
		step.Unlink = &namespace.Unlink{Dir: c.Dir, Name: c.Name, Mount: true}
	case OpRename:
		step.Move = &namespace.Move{Dir: c.Dir, Name: c.Name, NewDir: c.Dir, NewName: c.NewName, NoReplace: true, Mount: true}
	case OpSetAttr:
		step.SetAttr = attrOf(c.Dir)
	case OpFill:
		step.Fill = &namespace.Splice{Inode: c.Inode, Content: types.NewContentID(), Attr: attrOf(c.Inode)}
	case OpClaim:
		step.Claim = &namespace.ClaimNames{Dir: c.Dir, Names: slices.Clone(c.Names), Inodes: svc.Cluster.Uses(formats.QueuedConditions)}
		for _, name := range c.Subdirs {
			step.Claim.Names = append(step.Claim.Names, name+"/")
		}
	case OpRmdir:
		step.Named = &namespace.Named{Dir: c.Dir, Name: c.Name + "/", Inode: c.Inode}
		step.Rmdir = &namespace.DropDentry{Dir: c.Dir, Name: c.Name, Inode: c.Inode, Mount: true}
	}
	return step
}

// applyAlone applies a call as its own request would, in a directory that was split, or that mayBatch
// has refused, since the call was queued. It grants no claim.
func (svc *Service) applyAlone(ctx context.Context, mut txn.Mutation, c Call) (err error) {
	step := svc.step(c)
	split := svc.wasSplit(c)
	if step.Named != nil && (c.Op != OpRmdir || split) {
		n, err := svc.Paths.Lookup(ctx, c.Dir, c.Name)
		if err != nil {
			return err
		}
		if n.ID != c.Inode {
			return object.Errorf(object.KindConflict, "another client has replaced %q", c.Name)
		}
	}
	if step.Seen != nil {
		n, err := svc.Coord.GetAttr(ctx, step.Seen.Inode)
		if err == nil {
			err = step.Seen.Check(n)
		}
		if err != nil {
			return err
		}
	}
	switch {
	case c.Op == OpCreate && c.Part != 0, !split && (c.Op == OpRmdir || c.Op == OpFill): // only a batch does these
		_, err = svc.commitCalls(ctx, mut, []Call{c}, map[object.InodeID]object.InodeID{c.Dir: cmp.Or(c.Part, c.Dir)}, false)
	case c.Op == OpCreate:
		step.Put.Delegated.Batched, step.Put.Delegated.Unfilled = false, false
		_, err = svc.Pipeline.Do(ctx, mut, step)
	case c.Op == OpUnlink:
		_, err = svc.Pipeline.Do(ctx, mut, step)
	case c.Op == OpRmdir:
		err = svc.Pipeline.Rmdir(ctx, mut, c.Dir, c.Name)
	case c.Op == OpFill:
		err = svc.fillAlone(ctx, mut, c)
	case c.Op == OpRename:
		err = svc.Rename.RenameQueued(ctx, mut, c.Dir, c.Name, c.NewName)
	case c.Op == OpSetAttr:
		_, err = svc.Files.SetAttr(ctx, mut, c.Dir, c.Attr)
	}
	return err
}

// fillAlone writes the first content of a file, unless it has some.
func (svc *Service) fillAlone(ctx context.Context, mut txn.Mutation, c Call) error {
	n, err := svc.Coord.GetAttr(ctx, c.Inode)
	if err != nil {
		return err
	}
	if n.Size != 0 {
		return object.Errorf(object.KindConflict, "another client has changed the file since the call was queued")
	}
	_, _, err = svc.Files.Write(ctx, mut, c.Inode, 0, bytes.NewReader(c.Content),
		types.WriteOptions{Size: int64(len(c.Content)), Attr: c.Attr, Cond: types.Conditions{Version: n.Version}})
	return err
}

// readChanged reads the inodes that calls have changed. The calls are applied whatever comes of it.
func (svc *Service) readChanged(ctx context.Context, calls []Call) (inodes []*object.Inode) {
	var ids []object.InodeID
	for _, c := range calls {
		if ids = append(ids, c.Dir); c.Op == OpCreate || c.Op == OpRename || c.Op == OpFill {
			ids = append(ids, c.Inode)
		}
	}
	slices.Sort(ids)
	for ids = slices.Compact(ids); len(ids) > 0; {
		partition := ids[0].Partition()
		_ = svc.Coord.InView(ctx, partition, func(v *namespace.View) error {
			for _, id := range ids {
				if id.Partition() != partition {
					break
				}
				if n, err := v.Inode(id); err == nil {
					inodes = append(inodes, n)
				}
			}
			return nil
		})
		ids = slices.DeleteFunc(ids, func(id object.InodeID) bool { return id.Partition() == partition })
	}
	for i, n := range inodes {
		inodes[i], _ = svc.Paths.WithFragments(ctx, n, nil)
	}
	return slices.DeleteFunc(inodes, func(n *object.Inode) bool { return n == nil })
}
