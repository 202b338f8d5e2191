package pipeline

import (
	"context"
	"math"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file follows the effects of a run's steps, so that each is planned for the state that it will meet.

// runState is what the steps so far have done, as far as the planner looks at it.
type runState struct {
	names map[object.Spot]object.InodeID // 0 for a name that they have removed
	files map[object.InodeID]*object.Inode
	// revised has the files that they have saved, and not written since.
	revised map[object.InodeID]bool
}

// stepInterval, in ns, is how much later than the last one each step is planned. A linked file keeps its birth time,
// which has to follow those of the versions that earlier steps have given other keys.
const stepInterval = 200

// unstored is the Version of content that a step of the run will write.
const unstored = math.MaxUint64

// fileInRun returns a copy of an inode as the steps so far leave it, or nil if there is none.
func (r *resolver) fileInRun(ctx context.Context, id object.InodeID) (*object.Inode, error) {
	if file := r.run.files[id]; file != nil {
		return new(*file), nil
	}
	v, err := r.view(ctx, id.Partition())
	if err != nil {
		return nil, err
	}
	file, err := v.Inode(id)
	if err != nil {
		return nil, types.IgnoreStale(err)
	}
	return new(*file), nil
}

// fileAtInRun is paths.Resolver.FileAt after the steps so far.
func (r *resolver) fileAtInRun(ctx context.Context, at object.Spot) (file *object.Inode, named object.InodeID, err error) {
	named, known := r.run.names[at]
	if !known && !r.born[at.Dir] {
		v, err := r.view(ctx, at.Dir.Partition())
		if err != nil {
			return nil, 0, err
		}
		switch e, err := v.LookupOne(at.Dir, at.Name, false); {
		case r.Coord.Redirected(err):
			return nil, 0, txn.Again(err)
		case err != nil || e == nil:
			return nil, 0, types.IgnoreStale(err)
		default:
			named = e.Inode
		}
	}
	if named != 0 {
		file, err = r.fileInRun(ctx, named)
	}
	return file, named, err
}

// completeRunStep adds what only a run needs to a planned step, and records its effects.
func (r *resolver) completeRunStep(ctx context.Context, s *stepPlan) (err error) {
	if r.run.names == nil {
		r.run = runState{map[object.Spot]object.InodeID{}, map[object.InodeID]*object.Inode{}, map[object.InodeID]bool{}}
	}
	defer func() { r.now += stepInterval }()
	switch {
	case s.Revise != nil:
		err = r.planRevisionInRun(s)
	case s.Link != nil:
		err = r.checkLinkInRun(ctx, &s.names[0])
	}
	if err != nil {
		return err
	}
	id := s.subject()
	if s.Put != nil && s.Put.Node.IsDir() {
		r.dirs.AddDir(id, s.names[0].location)
		r.born[id] = true
	}
	if id == 0 || s.Type == object.TypeDirectory {
		return nil
	}
	file, err := r.fileAfter(ctx, s)
	if file != nil {
		r.run.files[id] = file
	}
	r.changed[id] = true
	for i := range s.names {
		r.followName(&s.names[i], id, file)
	}
	return err
}

// fileAfter returns the subject of a step as that leaves it, or nil if it is gone.
func (r *resolver) fileAfter(ctx context.Context, s *stepPlan) (file *object.Inode, err error) {
	if s.Put != nil {
		file = new(s.Put.Node)
		file.ID, file.Nlink, file.Size, file.Modified = s.subject(), 1, s.Put.Body.Size, r.now
		file.Version, file.Change = unstored, unstored
		s.names[0].imprint(file)
		return file, nil
	}
	if file, err = r.fileInRun(ctx, s.subject()); file == nil {
		return nil, err
	}
	switch w := s.Write; {
	case w != nil && w.Append:
		file.Size += w.Length
	case w != nil && w.Truncate:
		file.Size = w.Offset + w.Length
	case w != nil:
		file.Size = max(file.Size, w.Offset+w.Length)
	case s.written() != 0:
		file.Size = *s.SetAttr.Size
	case s.Link != nil:
		file.Nlink++
	case s.Unlink != nil:
		file.Nlink--
	case s.Move != nil:
		file = s.names[0].arrived(file)
		file.Modified = r.now
	case s.Revise != nil && s.SetAttr != nil:
		file.Btime, file.Null = max(file.Btime, s.SetAttr.Born), s.SetAttr.Null
		r.run.revised[file.ID] = true
	}
	if s.written() != 0 {
		file.Version, file.Modified = unstored, r.now
		delete(r.run.revised, file.ID)
	}
	return file, nil
}

// followName records what a step does to one name. file is the step's subject, or nil if that is gone.
func (r *resolver) followName(n *namePlan, id object.InodeID, file *object.Inode) {
	if n.versioning != nil && n.arrival != linked {
		r.histories[n.at] = n.history.after(&n.effects)
	}
	switch n.arrival {
	case revised:
	case vacated:
		r.run.names[n.at], r.files[n.at] = 0, nil
	default:
		r.run.names[n.at], r.files[n.at] = id, file
	}
	if n.arrival == moved && n.file != nil { // the file that it replaces
		over := new(*n.file)
		over.Nlink--
		r.run.files[over.ID], r.changed[over.ID] = over, true
	}
}

// planRevisionInRun is proposeRevision for a step of a run. It leaves a step that saves nothing without a SetAttr.
func (r *resolver) planRevisionInRun(s *stepPlan) error {
	n, id := &s.names[0], s.Revise.Inode
	if n.webhook != nil && n.named == id && (n.file == nil || n.file.At == nil || *n.file.At != n.at) {
		n.events = []namespace.Notice{{Inode: id, At: new(n.at)}}
	}
	switch {
	case n.birth == nil || r.run.revised[id]:
		n.effects, n.inEntry = effects{events: n.events}, false
	case !n.inEntry || n.at.Dir.Partition() != r.partition:
		return errCut // it relies on an earlier copy, or needs participants that would block the write
	default:
		s.SetAttr = &namespace.SetAttr{Inode: id, Born: n.birth.Btime, Null: n.birth.Null, KeepCtime: true, Unlocked: n.versioning.Locks}
	}
	return nil
}

// checkLinkInRun leaves a link to its own request if the file might hide a version with the same ID.
func (r *resolver) checkLinkInRun(ctx context.Context, n *namePlan) error {
	if n.versioning == nil {
		return nil
	}
	if r.histories[n.at].latest != nil {
		return errCut
	}
	file, err := r.fileInRun(ctx, n.incoming.ID)
	if file == nil {
		return err
	}
	dir, err := r.dirOf(ctx, n.location.Bucket, n.location.Key)
	if err != nil {
		return err
	}
	suffix, isNull := versions.NameOf(n.versioning, file), member.IsNullVersion(n.versioning, file)
	hidden, err := r.firstVersion(ctx, n.location, dir, func(k *versions.Noncurrent) bool {
		return !k.IsMarker() && (k.Name == suffix || isNull && k.IsNull())
	})
	if hidden != nil {
		return errCut
	}
	return err
}
