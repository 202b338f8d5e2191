package queued

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file reads the inodes of steps, to plan them and to find those that can form a run.

// reader reads inodes in one view of each partition, since on a follower every view takes a round trip.
type reader struct {
	coordinator *txn.Coordinator
	views       map[object.PartitionID]*namespace.View
	failures    map[object.PartitionID]error
	inodes      map[object.InodeID]*object.Inode

	born   map[object.InodeID]bornInode // by the steps that bind has seen
	ofKind map[kind]*object.Inode
}

// bornInode is an inode that a step creates, and an existing one of its kind.
type bornInode struct {
	fileType object.FileType
	like     *object.Inode
}

// kind is all that the pipeline reads of a step's Like. One inode stands for all of a kind, so that it reads
// only that one.
type kind struct {
	partition object.PartitionID
	namespace.Alike
	encrypted bool
}

func (svc *Service) newReader() *reader {
	return &reader{coordinator: svc.Coord, views: map[object.PartitionID]*namespace.View{}, failures: map[object.PartitionID]error{},
		inodes: map[object.InodeID]*object.Inode{}, born: map[object.InodeID]bornInode{}, ofKind: map[kind]*object.Inode{}}
}

func (r *reader) close() {
	for _, v := range r.views {
		v.Close()
	}
}

func (r *reader) view(ctx context.Context, id object.PartitionID) (*namespace.View, error) {
	if r.views[id] == nil && r.failures[id] == nil {
		if v, err := r.coordinator.View(ctx, id); err != nil {
			r.failures[id] = err
		} else {
			r.views[id] = v
		}
	}
	return r.views[id], r.failures[id]
}

func (r *reader) inode(ctx context.Context, id object.InodeID) (*object.Inode, error) {
	if n := r.inodes[id]; n != nil {
		return n, nil
	}
	v, err := r.view(ctx, id.Partition())
	if err != nil {
		return nil, err
	}
	n, err := v.Inode(id)
	if object.IsKind(err, object.KindStale) {
		return nil, object.Errorf(object.KindStale, "another client has removed inode %s since the call was queued", id)
	} else if err != nil {
		return nil, err
	}
	r.inodes[id] = n
	r.coordinator.LearnSplit(id, n.Split)
	return n, nil
}

// like returns the type of an inode, and an existing one of its kind. A file with names in several buckets or
// with a customer key is a kind of its own.
func (r *reader) like(ctx context.Context, id object.InodeID) (object.FileType, *object.Inode, error) {
	if b, ok := r.born[id]; ok {
		return b.fileType, b.like, nil
	}
	n, err := r.inode(ctx, id)
	if err != nil {
		return 0, nil, err
	} else if isPeculiar(n) {
		return n.Type, n, nil
	}
	k := kind{id.Partition(), namespace.Alike{Bucket: n.Home(), Scheme: n.Scheme}, n.SSE != nil}
	if r.ofKind[k] == nil {
		r.ofKind[k] = n
	}
	return n.Type, r.ofKind[k], nil
}

func isPeculiar(n *object.Inode) bool { return n.Buckets != nil || n.SSE.Customer() }

// bind completes the plan of a step from the state before the steps that it has seen. It returns the step's
// bucket, and whether a run can have it.
func (r *reader) bind(ctx context.Context, s *Step, p *pipeline.Step) (bucket object.InodeID, fits bool, err error) {
	fileType, like, err := r.like(ctx, s.home())
	if s.Op == OpRevise && object.IsKind(err, object.KindStale) {
		return 0, false, nil // it does nothing
	} else if err != nil {
		return 0, false, err
	}
	switch {
	case s.Op == OpCreate && s.Part != 0 && (r.inodes[s.Part] == nil || r.inodes[s.Part].Directory() != s.Dir):
		err = object.Errorf(object.KindStale, "inode %s is no fragment of directory %s", s.Part, s.Dir)
	case s.Op == OpCreate:
		fileType, r.born[s.Inode] = s.Node.Type, bornInode{s.Node.Type, like}
	case s.ChangesNames():
		fileType, _, err = r.like(ctx, s.Inode)
		if err == nil && (fileType == object.TypeDirectory) != (s.Op == OpRmdir) {
			err = invalid("a step removes only a directory with rmdir, and links, renames or unlinks none")
		}
	}
	if err != nil || !s.fitsRun() || isPeculiar(like) && (s.changesContent() || s.Op == OpRevise) {
		return like.Home(), false, err
	}
	p.Like, p.Type, p.Call.Alike = like.ID, fileType, &namespace.Alike{Bucket: like.Home(), Scheme: like.Scheme}
	return like.Home(), true, nil
}

// plan fills in the plans of steps, and returns those before the first that cannot be read. A step that has to
// be applied alone has no body there.
func (r *request) plan(ctx context.Context, steps []Step, plans []pipeline.Step) ([]pipeline.Step, error) {
	reader, written := r.newReader(), map[object.InodeID]bool{}
	defer reader.close()
	for i := range steps {
		s, p := &steps[i], &plans[i]
		if s.Op == OpCopy && !written[s.Source] {
			r.readSmallCopy(ctx, reader, s)
		}
		if s.Op == OpCreate || s.changesContent() {
			written[s.Inode] = true
		}
		isNew := p.Call == nil
		if isNew {
			*p = r.planned(s, r.unbound)
		}
		switch _, fits, err := reader.bind(ctx, s, p); {
		case err != nil && i == 0:
			return nil, err
		case err != nil:
			return plans[:i], nil
		case !fits && isNew:
			p.Body, p.Write = nil, nil
		}
	}
	return plans, nil
}

// readSmallCopy turns the copy from a file with inline content into a write, which a run can have. It leaves any
// other as it is.
func (r *request) readSmallCopy(ctx context.Context, reader *reader, s *Step) {
	end := s.SourceOffset + s.Ranges[0].Length
	if n, err := reader.inode(ctx, s.Source); err != nil || !n.Inline || n.SSE != nil || end > n.Blocks {
		return
	}
	v := reader.views[s.Source.Partition()]
	content, err := v.Inline(s.Source)
	if err == nil && end <= int64(len(content)) && v.CheckUntouched(s.sourceUntouched(), r.Coord.Author(ctx)) == nil {
		s.Op, s.Content = OpWrite, append([]byte(nil), content[s.SourceOffset:end]...)
	}
}

// takeRun returns the plans of the next steps that may form a run, and their bucket. It returns none if the next
// step has to be applied alone.
func (r *request) takeRun(ctx context.Context) (run []pipeline.Step, bucket object.InodeID, _ error) {
	reader := r.newReader()
	defer reader.close()
	steps, plans := r.Steps[r.done:min(r.done+r.limit, r.admitted)], r.plans[r.done:]
	for i := range steps {
		s, p := &steps[i], &plans[i]
		if i > 0 && !r.mayFollow(&steps[0], s) {
			break
		}
		in, fits, err := reader.bind(ctx, s, p)
		if i == 0 {
			bucket = in
		}
		if err != nil && i == 0 {
			return nil, 0, err
		}
		if err != nil || !fits || in != bucket || s.Op == OpWrite && len(s.Ranges) > 0 && p.Write == nil {
			break
		}
		run = plans[:i+1]
	}
	return run, bucket, nil
}

// mayFollow reports whether a step can be in the run that another begins. Participants change the names of a split
// directory wherever the run is decided.
func (r *request) mayFollow(first, s *Step) bool {
	if first.Op == OpReserve || s.Op == OpReserve {
		return false
	}
	return s.home().Partition() == first.home().Partition() || s.ChangesNames() && s.Op != OpCreate && r.Coord.KnownSplit(s.home()) != nil
}
