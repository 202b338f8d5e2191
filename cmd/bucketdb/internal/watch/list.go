package watch

import (
	"context"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// listJobs is how many directories are listed at once.
const listJobs = 8

// listing is a directory whose names that begin with prefix are yet to be read, from cursor on.
type listing struct {
	dir            *dentry
	prefix, cursor string
}

// covers reports whether changes of a key are reported.
func (w *watcher) covers(key string) bool { return strings.HasPrefix(key, w.at.Key) }

// indexes reports whether a key belongs in the index: it is covered, or a directory on the way.
func (w *watcher) indexes(key string) bool {
	return w.covers(key) || strings.HasSuffix(key, "/") && strings.HasPrefix(w.at.Key, key)
}

// schedule queues the listing of a directory, or of its part that leads to the prefix.
func (w *watcher) schedule(dir *dentry) {
	prefix := ""
	if key := dir.key(); !w.covers(key) {
		prefix = strings.SplitAfterN(w.at.Key[len(key):], "/", 2)[0]
	}
	w.unlisted = append(w.unlisted, listing{dir, prefix, cursorBefore(prefix)})
}

// cursorBefore returns a cursor from which a listing reaches a name almost at once.
func cursorBefore(name string) string {
	if name == "" {
		return ""
	}
	last := len(name) - 1
	return name[:last] + string([]byte{name[last] - 1, 0xff})
}

// listSome reads one page each of some scheduled directories into the index.
func (w *watcher) listSome(ctx context.Context) error {
	n := min(len(w.unlisted), listJobs)
	batch, pages := slices.Clone(w.unlisted[:n]), make([][]object.DirEntry, n)
	clear(w.unlisted[:n])
	w.unlisted = w.unlisted[n:]
	var g errgroup.Group
	for i := range batch {
		g.Go(func() (err error) {
			pages[i], err = w.nextPage(ctx, &batch[i], 0)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for i, l := range batch {
		for _, e := range pages[i] {
			if w.index.dir(l.dir.inode) != l.dir { // it was removed from the index
				break
			}
			if err := w.place(ctx, l.dir, e.Name, e.Inode, stateOf(e.Attr)); err != nil {
				return err
			}
		}
		if l.cursor != "" {
			w.unlisted = append(w.unlisted, l)
		}
	}
	return nil
}

// nextPage returns a listing's next entries, with "/" after the names of directories. It advances
// the cursor, to "" at the end. A directory that is gone is empty.
func (w *watcher) nextPage(ctx context.Context, l *listing, limit int) (page []object.DirEntry, err error) {
	entries, next, err := w.client.AllEntries(ctx, l.dir.inode, l.cursor, limit)
	if isGone(err) {
		err = nil
	}
	for _, e := range entries {
		if e.Name = storedName(e.Name, e.Type == object.TypeDirectory); strings.HasPrefix(e.Name, l.prefix) {
			page = append(page, e)
		} else if e.Name > l.prefix {
			next = ""
		}
	}
	l.cursor = next
	return page, err
}

// exists reports whether a name refers to its inode at present.
func (w *watcher) exists(ctx context.Context, d *dentry) (bool, error) {
	for l := (listing{d.parent, d.name, cursorBefore(d.name)}); ; {
		page, err := w.nextPage(ctx, &l, 1)
		if err != nil || len(page) > 0 || l.cursor == "" {
			return len(page) > 0 && page[0].Name == d.name && page[0].Inode == d.inode, err
		}
	}
}

func storedName(name string, isDir bool) string {
	if isDir {
		return name + "/"
	}
	return name
}

// isGone reports whether an inode was deleted, or has left the buckets that the user may read.
func isGone(err error) bool {
	return object.IsKind(err, object.KindStale) || object.IsKind(err, object.KindNotFound)
}
