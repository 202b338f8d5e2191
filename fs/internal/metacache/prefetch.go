package metacache

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// firstBatch is how many small files the first prefetch reads.
	firstBatch = 16
	// leastMisses is how many files a program must have opened out of order before any is prefetched.
	leastMisses = 8
	// batchBytes bounds one request for small files, and maxContents the files that wait for their
	// open.
	batchBytes  = 1 << 20
	maxContents = 1024
)

// prefetcher is the state of reading small files ahead of a program that opens them in order.
type prefetcher struct {
	contents     *simplelru.LRU[object.InodeID, api.SmallFile]
	contentBytes int64
	inOrder      bool // the last small file that was opened followed the one before it
	batch        int  // small files in the last request
}

func (c *Cache) contentLimit() int64 { return c.MemoryBytes / 12 }

// Open returns a covered file, with its content if that has 1 to most bytes and is not of the known
// version. It returns nil if the caller must send a request. A file that this client has just changed
// comes without content: programs open such a file to set its attributes or to fsync it.
func (c *Cache) Open(ctx context.Context, ino object.InodeID, most int, known uint64) (n *object.Inode, content []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n = c.attr(ctx, ino)
	if n == nil || !isSmall(n, most) || n.Version == known || n.Version > inodes.Provisional || c.changed.has(ino) {
		return n, nil
	}
	e := c.files[ino].entry
	inOrder := e != nil && c.noteOpen(e, most)
	if content = c.takeContent(n); content == nil && e != nil {
		var others []object.Inode
		if inOrder {
			others = c.smallAhead(e, most)
		} else {
			others = c.smallAround(e, most)
		}
		c.readBatch(ctx, n, others, most)
		content = c.takeContent(n)
	}
	if content == nil {
		return nil, nil
	}
	return n, content
}

// recentFiles has the files that this client has changed last.
type recentFiles struct {
	ids  [8]object.InodeID
	next int
}

func (r *recentFiles) has(id object.InodeID) bool { return slices.Contains(r.ids[:], id) }

func (r *recentFiles) add(n *object.Inode) {
	if !n.IsDir() && !r.has(n.ID) {
		r.ids[r.next], r.next = n.ID, (r.next+1)%len(r.ids)
	}
}

func isSmall(n *object.Inode, most int) bool {
	return n.Type == object.TypeRegular && 0 < n.Size && n.Size <= int64(most)
}

// takeContent removes a prefetched file, and returns its content if that is of n's version.
func (c *Cache) takeContent(n *object.Inode) []byte {
	f, ok := c.contents.Peek(n.ID)
	if c.contents.Remove(n.ID); !ok || f.Version != n.Version || int64(f.Size) != n.Size {
		return nil
	}
	return f.Content
}

// noteOpen records that a small file's content is needed, and reports whether it is the next such
// file of a program that reads them in order.
func (c *Cache) noteOpen(e *Entry, most int) (inOrder bool) {
	d, last := e.parent, e.parent.walk.opened
	if d.listing == nil && len(d.entries) > pageSize && !d.walk.isListing(c.Now()) {
		return false // not worth a sort
	}
	d.walk.opened = e.Name
	next := c.smallAfter(d, last, most, 1)
	inOrder = len(next) > 0 && next[0].ID == e.ID
	// The first file of a directory counts if the one opened before it was in order too.
	walking := last != "" || c.inOrder
	if c.inOrder = inOrder; !inOrder {
		c.batch = 0
	}
	return inOrder && walking
}

// smallAfter returns up to limit small files that follow a name closely.
func (c *Cache) smallAfter(d *record, name string, most, limit int) (files []object.Inode) {
	rest := d.sorted().after(name)
	for _, e := range rest[:min(len(rest), 4*api.MaxSmallFiles)] {
		if n := c.fileAttr(e.Entry); n != nil && isSmall(n, most) && c.writer.Pending()[n.ID] == 0 {
			if files = append(files, *n); len(files) == limit {
				break
			}
		}
	}
	return files
}

// smallAhead returns the small files that a walk opens after an entry, twice as many each time. Once the
// program has used one batch, they are also from the directories that follow.
func (c *Cache) smallAhead(e *Entry, most int) []object.Inode {
	c.batch = min(max(2*c.batch, firstBatch), api.MaxSmallFiles)
	limit := c.batch - 1
	files, seen := c.smallAfter(e.parent, e.Name, most, limit), 0
	if c.batch == firstBatch {
		return files
	}
	for id := range c.following(e.parent, func(*record) bool { return true }) {
		if seen++; len(files) == limit || seen > api.MaxSmallFiles {
			break
		}
		if d := c.dirs[id]; d != nil && d.walk.opened == "" && len(d.entries) <= pageSize {
			files = append(files, c.smallAfter(d, "", most, limit-len(files))...)
		}
	}
	return files
}

// sweep is the state of a directory whose small files a program opens in an order of its own.
type sweep struct {
	misses   int
	missedAt time.Duration
	after    string // the files up to this one were read ahead
}

// smallAround records that a file was opened out of order. Once that has happened to an eighth of its
// directory without a pause, it returns the others, a batch at a time and each once.
func (c *Cache) smallAround(e *Entry, most int) (files []object.Inode) {
	d, s := e.parent, &e.parent.walk.sweep
	if c.Now()-s.missedAt > walkPause {
		*s = sweep{}
	}
	if s.misses, s.missedAt = s.misses+1, c.Now(); d.count() > maxContents || s.misses < max(leastMisses, d.count()/8) {
		return nil
	}
	room := c.batchRoom()
	for _, next := range d.sorted().after(s.after) {
		if n := c.fileAttr(next.Entry); n != nil && isSmall(n, most) && c.writer.Pending()[n.ID] == 0 && n.ID != e.ID {
			if room -= n.Size; room < int64(most) && len(files) > 0 || len(files) == api.MaxSmallFiles-1 {
				break
			}
			files = append(files, *n)
		}
		s.after = next.key
	}
	return files
}

func (c *Cache) batchRoom() int64 { return min(batchBytes, c.contentLimit()/2) }

// readBatch reads a small file and some others in one request, releasing mu meanwhile. It does nothing if
// all those are cached.
func (c *Cache) readBatch(ctx context.Context, first *object.Inode, others []object.Inode, most int) {
	if others = slices.DeleteFunc(others, func(n object.Inode) bool { return c.contents.Contains(n.ID) }); len(others) == 0 {
		return
	}
	room := c.batchRoom() - first.Size
	ctx = c.asHolder(ctx)
	c.mu.Unlock()
	ids := []object.InodeID{first.ID}
	for _, f := range others {
		if room -= f.Size; room >= 0 && c.CachedVersion(f.ID) != f.Version {
			ids = append(ids, f.ID)
		}
	}
	var files []api.SmallFile
	if len(ids) > 1 {
		files, _ = c.Client.SmallFiles(ctx, ids, most) // the caller's own request reports an error
	}
	c.mu.Lock()
	for _, f := range slices.Backward(files) {
		f.Content = slices.Clone(f.Content) // or one file would keep the whole response
		c.contents.Remove(object.InodeID(f.Inode))
		c.contents.Add(object.InodeID(f.Inode), f)
		for c.contentBytes += int64(f.Size); c.contentBytes > c.contentLimit(); {
			c.contents.RemoveOldest()
		}
	}
}
