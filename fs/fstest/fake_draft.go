package fstest

import (
	"context"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Draft is Backend's.
func (f *Fake) Draft(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	_, unlock, err := f.get(ctx, "draft", ino)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if f.drafts == nil {
		return nil, fail(object.KindNoSpace)
	}
	d := f.newInode(api.NewNode{Type: api.Type(object.TypeRegular)})
	d.Nlink, d.DraftOf = 0, ino
	return copyOf(d), nil
}

// WithoutDrafts makes it a cluster that has a node of a release before them.
func (f *Fake) WithoutDrafts() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.drafts = nil
}

// Publish is Backend's.
func (f *Fake) Publish(ctx context.Context, ino object.InodeID, p api.Publish) (*object.Inode, error) {
	n, _, err := f.once(ctx, "publish", ino, func(n *object.Inode) (int64, error) {
		id := object.InodeID(p.Draft)
		if d := f.inodes[id]; d == nil || d.DraftOf != ino {
			return 0, fail(object.KindStale)
		}
		if p.Discard {
			f.reap(id)
			return 0, nil
		}
		if cut := p.Attr.Size; cut != nil {
			f.resize(ino, min(*cut, n.Size))
		}
		size := max(p.MinSize, int64(len(f.content[ino])))
		for _, r := range f.drafts[id] {
			size = max(size, r[1])
		}
		f.resize(ino, size)
		for _, r := range f.drafts[id] {
			copy(f.content[ino][r[0]:], f.content[id][r[0]:r[1]])
		}
		f.reap(id)
		f.changed(n, true)
		p.Attr.Size = nil
		apply(n, p.Attr)
		return 0, nil
	})
	return n, err
}

// filled notes that [from, to) is no hole, if the file is a draft.
func (f *Fake) filled(n *object.Inode, from, to int64) {
	if n.DraftOf != 0 && from < to {
		f.drafts[n.ID] = append(f.drafts[n.ID], [2]int64{from, to})
	}
}

// punched notes that it is one.
func (f *Fake) punched(n *object.Inode, from, to int64) {
	before := f.drafts[n.ID]
	delete(f.drafts, n.ID)
	for _, r := range before {
		f.filled(n, r[0], min(r[1], from))
		f.filled(n, max(r[0], to), r[1])
	}
}
