package metacache

import (
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// BeginMkdir is Begin for a mkdir that asks for the new directory's delegation, as request seq. After
// End, call install with the response, or nil. It reports whether that has added the directory.
func (v View) BeginMkdir(at object.Spot) (_ *Change, seq uint64, install func(*api.DelegatedCreated) bool) {
	c, w := v.cache, v.cache.beginWatch()
	return v.Begin(0, at), w.seq, func(resp *api.DelegatedCreated) bool {
		if c.endWatch(w); resp == nil {
			return false
		}
		return resp.Page != nil && resp.Page.Grant != nil && c.dirs[object.InodeID(resp.Attr.ID)] == nil && c.install(resp.Page, "", w) != nil
	}
}

// BeginRename is Begin for a rename. renamed records its response, so that the calls that follow need no
// request to read the inodes in it.
func (v View) BeginRename(from, to object.Spot, f api.RenameFlags) (ch *Change, renamed func(*api.Renamed)) {
	ch = v.Begin(0, from, to)
	return ch, func(resp *api.Renamed) {
		for _, dir := range resp.Dirs {
			ch.Returned(dir.Inode())
		}
		if !f.Exchange && from != to {
			ch.moved(resp.Attr.Inode())
		}
		if f.Whiteout { // the old name is not free, and the response lacks its inode
			ch.names[0].resolved = false
		}
	}
}

// moved records that the change has renamed its first name to its second, which now leads to n. That may be nil.
func (ch *Change) moved(n *object.Inode) {
	// A rename between two links of a file does nothing.
	from, to := &ch.names[0], &ch.names[1]
	from.resolved = from.before != nil && to.known && (to.before == nil || to.before.ID != from.before.ID)
	to.resolved, to.after = n != nil, n
	if n != nil && !n.IsDir() {
		ch.Returned(n)
	}
}
