package inodes

import "github.com/skshohagmiah/bucketdb/storage/object"

// content is what identifies one version of a file in the disk cache.
type content struct {
	version            uint64
	size, btime, mtime int64
}

// NoteContent records a file's version for LastContent.
func (t *Table) NoteContent(n *object.Inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[n.ID]; nd != nil {
		nd.content = &content{n.Version, n.Size, n.Btime, n.Mtime}
	}
}

// LastContent returns the ID, version, size, birth time and mtime that were last noted of a file,
// or nil. They may be outdated.
func (t *Table) LastContent(ino object.InodeID) *object.Inode {
	t.mu.Lock()
	defer t.mu.Unlock()
	nd := t.m[ino]
	if nd == nil || nd.content == nil {
		return nil
	}
	c := nd.content
	return &object.Inode{ID: ino, Version: c.version, Size: c.size, Btime: c.btime, Mtime: c.mtime}
}
