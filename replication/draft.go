package replication

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// draftsVersion is the version of the protocol that brought drafts.
	draftsVersion = 7
	// draftLeases is for how many lease periods a draft is kept that nobody writes: an hour by default.
	draftLeases = 120
)

// Draft makes a draft of a regular file: an empty file without a name, to be written and read by its number, of which the
// file shows nothing until Publish. It counts in the bucket's quota, and goes with its file, or when nobody has written it
// for 120 lease periods. KindVersion: a member is of a release without drafts. The protocol is in fs/DESIGN.md.
func (n *Node) Draft(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	if err := n.require(ctx, draftsVersion); err != nil {
		return nil, err
	}
	if err := n.notCustomers(ctx, ino); err != nil {
		return nil, err
	}
	return inodeOf(n.once(ctx, func(ctx context.Context) (*namespace.Result, error) {
		done, err := n.spend(ctx, growth{like: ino, Usage: namespace.Usage{Inodes: 1}})
		if err != nil {
			return nil, err
		}
		defer done()
		return n.do(ctx, ino.Partition(), &namespace.Command{Token: token(ctx), Draft: &namespace.Draft{Inode: ino}})
	}))
}

// Publish cuts a file at a.Size, if that is given, lays what its draft holds over it, makes it at least size long, sets the
// other attributes, and ends the draft. That is one step where nothing of the file stays, or some hundred pieces change; else
// several, which go on though ctx ends. KindStale: the file is gone, or has no such draft. KindConflict: that was changed between them.
func (n *Node) Publish(ctx context.Context, ino, draft object.InodeID, size int64, a SetAttr) (*object.Inode, error) {
	return n.endDraft(ctx, &namespace.Publish{Inode: ino, Draft: draft, Cut: a.Size, Size: size, Content: newContentID(), Attr: *setAttr(ino, a)})
}

// Discard ends a draft, and returns the record of its file, which stays as it is. Errors are those of Publish.
func (n *Node) Discard(ctx context.Context, ino, draft object.InodeID) (*object.Inode, error) {
	return n.endDraft(ctx, &namespace.Publish{Inode: ino, Draft: draft, Discard: true})
}

func (n *Node) endDraft(ctx context.Context, c *namespace.Publish) (*object.Inode, error) {
	if err := n.require(ctx, draftsVersion); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // each step has a deadline, and gets on
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)()
	if err := n.hashDraft(ctx, c); err != nil {
		return nil, err
	}
	file, err := inodeOf(n.once(ctx, func(ctx context.Context) (*namespace.Result, error) {
		for reached := int64(0); ; {
			r, err := n.do(ctx, c.Inode.Partition(), &namespace.Command{Token: token(ctx), Publish: c})
			if err != nil || !r.Partial {
				return r, err
			}
			if r.Offset <= reached {
				return nil, object.Errorf(object.KindConflict, "the draft was written, or published otherwise, while it was published: publish it again")
			}
			reached = r.Offset
		}
	}))
	for range min(n.scatter.forget(c.Draft), compactAfter) { // those are the file's now
		n.smallWrite(file)
	}
	return file, err
}

// require makes sure that all members speak a version of the protocol, and all who come later; else KindVersion.
func (n *Node) require(ctx context.Context, version uint64) error {
	switch s := n.state.Load(); {
	case s != nil && s.Floor.Version >= version:
		return nil
	case s != nil && !s.AllSpeak(version):
		return object.Errorf(object.KindVersion, "a node does not speak version %d of the protocol: upgrade all of them first", version)
	}
	if err := n.steer(withoutToken(ctx), "require version", &control.Command{RaiseFloor: &control.Floor{Version: version}}); err != nil {
		return err
	}
	return n.awaitState(ctx, func(s *control.State) bool { return s.Floor.Version >= version }) // the store's format rises with it
}

// drafts is since when a leader has seen each draft of a partition as it is: by its own clock, which no other has to agree with.
type drafts map[object.InodeID]draftSeen

type draftSeen struct {
	version uint64
	since   time.Time
}

// spares reports whether a piece of garbage is a draft that was written within its life.
func (d drafts) spares(g namespace.Garbage, life time.Duration) bool {
	if !g.Whole {
		return false
	}
	if g.Draft == 0 {
		delete(d, g.Inode)
		return false
	}
	if d[g.Inode].version != g.Draft {
		d[g.Inode] = draftSeen{g.Draft, time.Now()}
	}
	if time.Since(d[g.Inode].since) < life {
		return true
	}
	delete(d, g.Inode)
	return false
}
