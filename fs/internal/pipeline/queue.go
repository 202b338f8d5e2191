package pipeline

import (
	"cmp"
	"context"
	"path"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The methods named queue... turn a call into a step. Each returns nil, or false, without an error if the
// caller must send the change by itself.

const (
	// A queued directory is born in its parent's partition. After spreadAfter creates the next mkdir is
	// sent instead, so that a large tree is spread over the cluster.
	spreadAfter = 1024
	// maxQueuedXattrs is the most that an inode's extended attributes may take after a step. Its metadata,
	// which is not cached, shares their limit.
	maxQueuedXattrs = object.MaxXattrTotal / 4
	// frontendXattrs begins the names of policies, ACLs and tags, whose changes are authorized separately.
	frontendXattrs = "trusted.bucketdb."
)

// push queues a step whose inodes are held, and shows it. It fills in what follows from the cache, and
// returns the step's inode afterwards.
func (h *holding) push(s *queue.Step) *object.Inode {
	id := object.InodeID(s.Inode)
	if f := h.view.File(id); s.Dir == 0 && f != nil {
		s.Dir = api.ID(f.Cover())
	} else if s.Dir == 0 {
		s.Dir = s.Inode
	}
	d := h.dir(object.InodeID(s.Dir))
	s.Holder, s.QuotaIn, s.User = h.view.Holder(), d.QuotaIn(), h.user
	s.Seen, s.OverSeen, s.SourceSeen = h.seen(s.Inode), h.seen(s.Over), h.seen(s.Source)
	if s.At == 0 {
		s.At = time.Now().UnixNano()
	}
	for _, changed := range s.Inodes() { // a later state has a later ctime, whatever the clocks say
		if n := h.view.Attr(changed); n != nil && changed != object.InodeID(s.Source) {
			s.At = max(s.At, n.Ctime+1)
		}
	}
	if s.Op == api.StepWrite || s.Op == api.StepCopy || s.Attr.Size != nil {
		h.versions++
		s.Version, s.Attr.Mtime, s.Tail = h.versions, cmp.Or(s.Attr.Mtime, new(s.At)), h.tailOf(s)
	}
	merge := h.merger(s)
	if merge == nil || s.Op == api.StepRename {
		s.Path = h.pathOf(s)
	}
	n := h.view.Apply(&s.Step, s.Version)
	if h.Calls.Done(&h.queue.Tx, h.call, uint64(id)); h.handOn != nil {
		h.handOn(&h.queue.Tx)
	}
	if merge != nil {
		h.queue.Merge(merge)
	} else {
		h.queue.Push(s)
	}
	if h.OnQueued != nil {
		h.OnQueued(s, h.queue.Newest())
	}
	for _, d := range h.dirs {
		h.use(d)
	}
	return n
}

// seen returns the last committed Change of a held inode. id may be 0, or that of a new inode.
func (p *Pipeline) seen(id api.ID) uint64 {
	if n := p.view.Attr(object.InodeID(id)); n != nil {
		return n.Change
	}
	return 0
}

func (p *Pipeline) pathOf(s *queue.Step) string {
	switch {
	case s.Op == api.StepRename:
		return path.Join(p.PathOf(object.InodeID(s.NewDir)), string(s.NewName))
	case !s.ChangesNames():
		return p.PathOf(object.InodeID(s.Inode))
	}
	if last := p.queue.Last(); last != nil && last.Dir == s.Dir && last.ChangesNames() && last.Op != api.StepRename {
		return path.Join(path.Dir(last.Path), string(s.Name))
	}
	return path.Join(p.PathOf(object.InodeID(s.Dir)), string(s.Name))
}

// queueStep holds what a step needs, and pushes it. build returns the step once all is cached, or nil if
// the call cannot be queued. It may be called several times.
func (p *Pipeline) queueStep(ctx context.Context, n need, build func() *queue.Step) (*object.Inode, error) {
	var s *queue.Step
	n.suits = func(user op.User) bool {
		s = build()
		return s != nil && (!s.Destroys || p.queue.MayDestroy(queue.Destroyer{User: user}))
	}
	h, err := p.hold(ctx, n)
	if h == nil {
		return nil, err
	}
	return h.push(s), nil
}

// queueing is queueStep for a caller that does not hold mu.
func (p *Pipeline) queueing(ctx context.Context, n need, build func() *queue.Step) (*object.Inode, error) {
	if !p.Writeback {
		return nil, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.view.Trim()
	return p.queueStep(ctx, n, build)
}

// dirAttr returns a copy of a delegated directory's attributes, or nil.
func (p *Pipeline) dirAttr(id object.InodeID) *object.Inode {
	if n := p.view.Attr(id); n != nil {
		return new(*n)
	}
	return nil
}

// reserveFile takes one file of the grant if a directory's bucket has a quota, so that no step fails for
// that. It may release mu. It returns the grant's bucket, or 0 if it has taken nothing. The caller must call
// done once the step is queued, or never will be.
func (p *Pipeline) reserveFile(ctx context.Context, id object.InodeID) (bucket object.InodeID, done func()) {
	if p.dir(id) == nil && !p.lowSpace {
		p.view.Fetch(ctx, object.Spot{Dir: id})
	}
	d := p.dir(id)
	if d == nil || d.QuotaIn() == 0 || p.lowSpace {
		return 0, func() {}
	}
	ok, bucket := false, d.QuotaIn()
	if p.unlocked(func() { ok, done = p.ReserveFile(ctx, bucket) }); !ok {
		return 0, done
	}
	return bucket, done
}

// queueCreate creates a provisional inode, which is held from its birth.
func (p *Pipeline) queueCreate(ctx context.Context, at object.Spot, node api.NewNode) (*Created, error) {
	typ := object.FileType(node.Type)
	if typ != object.TypeRegular && typ != object.TypeDirectory && typ != object.TypeSymlink {
		return nil, nil
	}
	if p.creates = min(p.creates+1, spreadAfter); typ == object.TypeDirectory && p.creates == spreadAfter {
		p.creates = 0
		return nil, nil
	}
	quotaIn, done := p.reserveFile(ctx, at.Dir)
	defer done()
	s := &queue.Step{Step: api.Step{Op: api.StepCreate, Dir: api.ID(at.Dir), Name: api.Name(at.Name), Node: &node}}
	h, err := p.hold(ctx, need{names: []object.Spot{at}, createsIn: at.Dir, suits: func(op.User) bool {
		d := p.dir(at.Dir)
		return d.Lacks(at.Name) && d.QuotaIn() == quotaIn
	}})
	if h == nil {
		return nil, err
	}
	defer p.view.Trim()
	d, now := p.dir(at.Dir), time.Now().UnixNano()
	p.requestIDs(d)
	s.Part, s.Inode, s.At = d.via(d.host()), p.ids[d.host().Partition()].take(), now
	s.Attr = api.SetAttr{Atime: &now, Mtime: &now}
	n := h.push(s)
	if d.noteBirth(); n.IsDir() {
		born := p.dir(n.ID)
		born.claim.held, born.claim.made, born.claim.keeps = true, true, d.claim.keeps
		p.use(born)
	} else {
		p.view.File(n.ID).Claim = metacache.FileClaim{Round: d.claim.round}
		p.view.Attr(n.ID).Keeps = d.claim.keeps
		n.RoomIn, n.Keeps = quotaIn, d.claim.keeps
	}
	return &Created{Inode: n, Parent: p.dirAttr(d.ID)}, nil
}

// queueSetAttr changes attributes. Those of a split directory are a sum, which no step sets.
func (p *Pipeline) queueSetAttr(ctx context.Context, ino object.InodeID, a api.SetAttr) (*object.Inode, error) {
	if a.ContentType != nil || a.Meta != nil {
		return nil, nil
	}
	return p.queueing(ctx, need{inodes: []object.InodeID{ino}}, func() *queue.Step {
		n := p.view.Attr(ino)
		if p.isSplit(ino) || a.Size != nil && n.Type != object.TypeRegular {
			return nil
		}
		return &queue.Step{Step: api.Step{Op: api.StepSetAttr, Inode: api.ID(ino), Attr: a}, Destroys: a.Size != nil && *a.Size < n.Size}
	})
}

func (p *Pipeline) isSplit(id object.InodeID) bool { return p.dir(id) != nil && p.dir(id).isSplit() }

// queueXattr sets or removes an extended attribute, if that is sure to succeed.
func (p *Pipeline) queueXattr(ctx context.Context, ino object.InodeID, x Xattr) (*object.Inode, error) {
	return p.queueing(ctx, need{inodes: []object.InodeID{ino}}, func() *queue.Step {
		n := p.view.Attr(ino)
		_, has := n.Xattrs[x.Name]
		switch {
		case p.isSplit(ino), n.Parent == object.RootInode: // a bucket's root has its settings among them
			return nil
		case strings.HasPrefix(x.Name, frontendXattrs):
			return nil
		case x.Create && has, (x.Replace || x.Remove) && !has, len(x.Name) > object.MaxName:
			return nil
		case x.Remove:
			return &queue.Step{Step: api.Step{Op: api.StepRemoveXattr, Inode: api.ID(ino), Name: api.Name(x.Name)}}
		case object.AttributeBytes(n.Xattrs, nil)+len(x.Name)+len(x.Value) > maxQueuedXattrs || !isValidXattr(n, x):
			return nil
		}
		return &queue.Step{Step: api.Step{Op: api.StepSetXattr, Inode: api.ID(ino), Name: api.Name(x.Name), Value: append([]byte{}, x.Value...)}}
	})
}

func isValidXattr(n *object.Inode, x Xattr) bool {
	if x.Name != object.XattrACL && x.Name != object.XattrDefaultACL {
		return true
	}
	_, err := object.ParseACL(x.Value)
	return err == nil && len(x.Value) <= object.MaxACL && n.Type != object.TypeSymlink && (n.IsDir() || x.Name == object.XattrACL)
}

// queueRevise saves a file's content as a version of a name.
func (p *Pipeline) queueRevise(ctx context.Context, ino object.InodeID, at object.Spot) (*object.Inode, error) {
	if !p.Writeback {
		return nil, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	quotaIn, done := p.reserveFile(ctx, at.Dir)
	defer done()
	return p.queueStep(ctx, need{names: []object.Spot{at}}, func() *queue.Step {
		if d := p.dir(at.Dir); p.fileAt(at) == nil || p.fileAt(at).ID != ino || d.QuotaIn() != quotaIn {
			return nil
		}
		return &queue.Step{Step: api.Step{Op: api.StepRevise, Dir: api.ID(at.Dir), Name: api.Name(at.Name), Inode: api.ID(ino)}}
	})
}

// fileAt returns the cached inode that a held name leads to, or nil if it is free or leads to a directory.
func (p *Pipeline) fileAt(at object.Spot) *object.Inode {
	if e := p.dir(at.Dir).Entry(at.Name); e != nil && e.Type != object.TypeDirectory {
		return p.view.Attr(e.ID)
	}
	return nil
}

// isSameBucket reports whether two held directories are known to be in one bucket.
func (p *Pipeline) isSameBucket(a, b object.InodeID) bool {
	home := p.view.Attr(a).Home()
	return a == b || home == p.view.Attr(b).Home() && home != object.RootInode
}

func (p *Pipeline) queueLink(ctx context.Context, ino object.InodeID, at object.Spot) (*object.Inode, error) {
	return p.queueing(ctx, need{names: []object.Spot{at}, inodes: []object.InodeID{ino}}, func() *queue.Step {
		f := p.view.File(ino)
		if f == nil || !p.dir(at.Dir).Lacks(at.Name) || p.view.Attr(ino).Nlink >= object.MaxNlink || !p.isSameBucket(f.Cover(), at.Dir) {
			return nil
		}
		return &queue.Step{Step: api.Step{Op: api.StepLink, Dir: api.ID(at.Dir), Name: api.Name(at.Name), Inode: api.ID(ino)}}
	})
}

// queueUnlink removes a file's name. parent is the directory afterwards.
func (p *Pipeline) queueUnlink(ctx context.Context, at object.Spot) (parent *object.Inode, _ error) {
	if !p.Writeback {
		return nil, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	n, err := p.queueStep(ctx, need{names: []object.Spot{at}, removes: true}, func() *queue.Step {
		if p.fileAt(at) == nil {
			return nil
		}
		return &queue.Step{Step: api.Step{Op: api.StepUnlink, Dir: api.ID(at.Dir), Name: api.Name(at.Name), Inode: api.ID(p.fileAt(at).ID)}, Destroys: true}
	})
	if n == nil {
		return nil, err
	}
	return p.dirAttr(at.Dir), nil
}

func (p *Pipeline) queueRmdir(ctx context.Context, at object.Spot) (queued bool, _ error) {
	if !p.Writeback {
		return false, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	n, err := p.queueStep(ctx, need{names: []object.Spot{at}}, func() *queue.Step {
		e := p.dir(at.Dir).Entry(at.Name)
		if e == nil || e.Type != object.TypeDirectory || p.isSplit(e.ID) || !p.dir(e.ID).IsEmpty() {
			return nil
		}
		return &queue.Step{Step: api.Step{Op: api.StepRmdir, Dir: api.ID(at.Dir), Name: api.Name(at.Name), Inode: api.ID(e.ID)}, Destroys: true}
	})
	if n != nil { // the files that it still covers have names elsewhere
		p.dir(n.ID).endClaim()
	}
	return n != nil, err
}

// queueRename moves anything but a directory within a bucket. merged means that the file is created under
// its new name instead, so that the cluster never has the old one.
func (p *Pipeline) queueRename(ctx context.Context, from, to object.Spot, f api.RenameFlags) (queued, merged bool, _ error) {
	if f.Exchange || f.Whiteout {
		return false, false, nil
	}
	n, err := p.queueing(ctx, need{names: []object.Spot{from, to}, removes: true}, func() *queue.Step {
		file, over := p.fileAt(from), p.fileAt(to)
		s := &queue.Step{Step: api.Step{Op: api.StepRename, Dir: api.ID(from.Dir), Name: api.Name(from.Name), NewDir: api.ID(to.Dir), NewName: api.Name(to.Name)}}
		switch {
		case file == nil || !p.isSameBucket(from.Dir, to.Dir):
			return nil
		case over != nil && over.ID != file.ID && !f.NoReplace:
			s.Over, s.Destroys = api.ID(over.ID), true
		case !p.dir(to.Dir).Lacks(to.Name):
			return nil
		}
		s.Inode = api.ID(file.ID)
		merged = p.merger(s) != nil
		return s
	})
	return n != nil, n != nil && merged, err
}
