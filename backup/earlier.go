package backup

import (
	"context"
	"crypto/sha256"
	"io"
	"slices"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// earlier is a snapshot that a run reads along with the bucket.
type earlier struct {
	r   *reader
	at  *Entry // the next entry, or nil
	err error  // why there is none, unless that is its end
}

func (e *earlier) advance() {
	if e.at, e.err = e.r.next(); e.err == io.EOF {
		e.err = nil
	}
}

// openEarlier opens the snapshots that are of the same bucket. One that is damaged is of no help, and no
// obstacle either: what it lacks is read from the cluster.
func (r *run) openEarlier(list ...Snapshot) {
	for _, s := range list {
		old, err := r.dir.openSnapshot(s.path)
		if err != nil {
			continue
		}
		if old.Header.origin() != r.head.origin() {
			old.Close()
			continue
		}
		e := &earlier{r: old}
		e.advance()
		r.earlier = append(r.earlier, e)
	}
}

func (r *run) closeEarlier() {
	for _, e := range r.earlier {
		e.r.Close()
	}
}

// savedVersions are the entries that earlier runs have under one path, by their inodes.
type savedVersions map[object.InodeID][]*Entry

// savedAt returns what earlier runs have under a path. Paths must ascend.
func (r *run) savedAt(path api.Name) savedVersions {
	saved := savedVersions{}
	for _, e := range r.earlier {
		for ; e.at != nil && e.at.Path <= path; e.advance() {
			if e.at.Path == path && e.at.Node.Inode != nil {
				saved[e.at.Node.ID] = append(saved[e.at.Node.ID], e.at)
			}
		}
	}
	return saved
}

// find returns an entry that has the content of a file, or nil.
func (s savedVersions) find(d *Dir, now *object.Inode) (found *Entry) {
	for _, e := range s[now.ID] {
		if (found == nil || unchanged(e.Node.Inode, now)) && sameContent(e.Node.Inode, now) && d.has(e.Pieces) {
			found = e
		}
	}
	return found
}

// hasContent reports whether an earlier run has saved a file's content as one piece, under any name, as
// before a rename. Only this bucket's content counts: a user who can make a file claim a checksum must not
// get another bucket's data for it.
func (r *run) hasContent(n *object.Inode) bool {
	p := Piece{Size: n.Size, SHA256: n.SHA256}
	return len(p.SHA256) == sha256.Size && (n.Inline || n.Blocks >= n.Size) && r.dir.stat(p) == nil && r.known().has(p.SHA256) && r.dir.adopt(p)
}

func (r *run) earlierPieces(ctx context.Context) pieceSet {
	all := newPieceSet()
	for _, e := range r.earlier {
		_, _ = r.dir.scan(ctx, e.r.path, func(e *Entry) { // what it cannot read is read from the cluster
			for _, p := range e.Pieces {
				all.add(p.SHA256)
			}
		}, nil)
	}
	return all
}

// unchanged reports that nothing about a file changed since it was saved. The times are there for a cluster that was
// recovered from a part of its nodes: it counts changes again from an earlier one.
func unchanged(old, now *object.Inode) bool {
	return old != nil && old.ID == now.ID && old.Change == now.Change && old.Ctime == now.Ctime && sameContent(old, now)
}

func sameContent(old, now *object.Inode) bool {
	return old.ID == now.ID && old.Version == now.Version && old.Mtime == now.Mtime && old.Size == now.Size
}

// baseAmong returns the newest of the snapshots whose source the cluster still has, so that it can say
// what has changed since. It returns nil if there is none.
func baseAmong(list []described, head *Header, inCluster []api.Snapshot) *described {
	for _, s := range slices.Backward(list) {
		if s.History && s.Source != nil && s.origin() == head.origin() && slices.ContainsFunc(inCluster, func(c api.Snapshot) bool {
			return c.Name == s.Source.Name && c.ID == s.Source.ID && c.Created.Equal(s.Source.Created)
		}) && (!head.Chosen || s.Source.ID <= head.Source.ID) {
			return &s
		}
	}
	return nil
}
