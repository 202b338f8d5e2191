package watch

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxLinksChecked bounds the requests that distinguish a rename from a new hard link. The rename of
// a file with more links may be reported as Created and Removed.
const maxLinksChecked = 4

// maxOrigins bounds the recently changed names whose origin is kept.
const maxOrigins = 1 << 16

// origin is where the events of a name have come from.
type origin struct {
	partition object.PartitionID // of the first
	several   bool
}

// mayBeOvertaken notes the origin of a name's event, and reports whether a later one may have preceded it.
func (w *watcher) mayBeOvertaken(e event) bool {
	name := object.Spot{Dir: object.InodeID(e.Dir), Name: string(e.Name)}
	o, known := w.origins.Get(name)
	if !known {
		o.partition = e.Partition
	}
	o.several = o.several || o.partition != e.Partition
	w.origins.Add(name, o)
	return o.several
}

// apply brings the index up to date with one event.
func (w *watcher) apply(ctx context.Context, e event) error {
	switch {
	case e.Kind == api.EventGap:
		w.reset()
	case e.behind >= maxBehind && w.ready:
		return fmt.Errorf("%w: the node's events have been late for %v", errStream, maxBehind)
	case e.Kind == api.EventInode:
		return w.inodeChanged(ctx, e)
	case e.givesName():
		return w.nameGiven(ctx, e)
	case e.Kind == api.EventEntry:
		return w.nameRemoved(ctx, e)
	}
	return nil
}

// inodeChanged reports a change in place under each name of the inode.
func (w *watcher) inodeChanged(ctx context.Context, e event) error {
	links := w.index.links[object.InodeID(e.Inode)]
	i := slices.IndexFunc(links, func(d *dentry) bool { return d.state.change < e.Index })
	if i < 0 {
		return nil
	}
	now := links[i].state
	switch n, err := w.getAttr(ctx, links[i].inode, links[i].parent, links[i].name); {
	case err == nil:
		now = stateOf(n)
	case !isGone(err):
		return err
	case !links[i].isDir():
		now.version = e.Version
	}
	for _, d := range links {
		if now.version != d.state.version {
			w.emit(Modified, d.key(), "")
		} else if now.attributes != d.state.attributes {
			w.emit(Attributes, d.key(), "")
		}
		d.state = now
	}
	return nil
}

// getAttr reads an inode. Its name in parent, which may be nil, authorizes a user of one bucket
// while the inode's label is not trusted.
func (w *watcher) getAttr(ctx context.Context, inode object.InodeID, parent *dentry, name string) (*object.Inode, error) {
	if parent != nil && name != "" && !strings.HasSuffix(name, "/") {
		ctx = api.WithWays(ctx, func(object.InodeID) []object.Spot { return []object.Spot{{Dir: parent.inode, Name: name}} })
	}
	return w.client.GetAttr(ctx, inode)
}

// nameGiven applies a create, a link, a replacement, or the new name of a rename.
func (w *watcher) nameGiven(ctx context.Context, e event) error {
	parent, name, inode := w.index.dir(object.InodeID(e.Dir)), string(e.Name), object.InodeID(e.Inode)
	defer w.removeLeaving(inode)
	// Only the hidden directory of noncurrent versions has a NUL in its name.
	if parent == nil || strings.Contains(name, "\x00") || !w.indexes(parent.key()+name+"/") {
		return nil
	}
	confirm := w.mayBeOvertaken(e)
	place := func(isDir bool, s state) error {
		stored := storedName(name, isDir)
		if confirm {
			if exists, err := w.exists(ctx, &dentry{parent: parent, name: stored, inode: inode}); err != nil || !exists {
				return err
			}
		}
		return w.place(ctx, parent, stored, inode, s)
	}
	if links := w.index.links[inode]; len(links) > 0 {
		return place(links[0].isDir(), links[0].state)
	}
	n, err := w.getAttr(ctx, inode, parent, name) // the event lacks the type
	if isGone(err) {                              // an event for the name follows
		return nil
	} else if err != nil {
		return err
	}
	return place(n.IsDir(), stateOf(n))
}

// place makes a name refer to an inode.
func (w *watcher) place(ctx context.Context, parent *dentry, name string, inode object.InodeID, s state) error {
	key, replaced := parent.key()+name, parent.children[name]
	if replaced != nil && replaced.inode == inode {
		replaced.leaving = false
		return nil
	}
	if !w.indexes(key) {
		return nil
	}
	source, err := w.renameSource(ctx, inode)
	switch dir := w.index.dir(inode); {
	case err != nil:
		return err
	case dir != nil && source == nil: // a later rename has overtaken this one
		return nil
	case source != nil && (source.contains(parent) || replaced != nil && replaced.contains(source)):
		w.reset() // the renames of their parents have not arrived yet
		return nil
	}
	kind := Created
	if replaced != nil && replaced.isDir() {
		w.remove(replaced)
	} else if replaced != nil {
		kind = Modified
		w.index.remove(replaced)
	}
	if source != nil {
		if old := source.key(); w.covers(old) && w.covers(key) {
			source.moveTo(parent, name)
			w.emit(Renamed, key, old)
			return nil
		}
		w.remove(source)
	}
	if w.index.size >= w.MaxNames {
		return cli.Advise(fmt.Errorf("%s has more than the %d files and directories that --max-names allows", w.at, w.MaxNames),
			"Watch a longer prefix, or raise the limit.")
	}
	if d := w.index.add(parent, name, inode, s); d.isDir() {
		w.schedule(d)
	}
	w.emit(kind, key, "")
	return nil
}

// renameSource returns a name of the inode that is in the index but no longer exists, or nil.
func (w *watcher) renameSource(ctx context.Context, inode object.InodeID) (*dentry, error) {
	links := w.index.links[inode]
	if i := slices.IndexFunc(links, func(d *dentry) bool { return d.leaving }); i >= 0 {
		return links[i], nil
	}
	for _, d := range links {
		if d.parent == nil || !d.isDir() && (!w.ready || len(links) > maxLinksChecked) {
			break
		}
		if exists, err := w.exists(ctx, d); err != nil || !exists {
			return d, err
		}
	}
	return nil, nil
}

// nameRemoved applies a removal, or the old name of a rename. The event may not say which, nor
// whether it means the file or the directory of that name.
func (w *watcher) nameRemoved(ctx context.Context, e event) error {
	parent, unlinked := w.index.dir(object.InodeID(e.Dir)), object.InodeID(cmp.Or(e.Removed, e.Unlinked))
	if parent == nil {
		return nil
	}
	confirm := w.mayBeOvertaken(e)
	candidates := slices.DeleteFunc([]*dentry{parent.children[string(e.Name)], parent.children[string(e.Name)+"/"]},
		func(d *dentry) bool { return d == nil })
	for _, d := range candidates {
		switch {
		case d.inode == unlinked && !confirm:
			w.remove(d)
			return nil
		case unlinked == 0 && w.ready && w.events.namesSoon(d.inode, e):
			d.leaving = true
			if len(candidates) == 1 {
				return nil
			}
		}
	}
	for _, d := range candidates {
		switch exists, err := w.exists(ctx, d); {
		case err != nil:
			return err
		case exists:
			d.leaving = false
		case !d.leaving:
			w.remove(d)
		}
	}
	return nil
}

// removeLeaving removes the old names of an inode whose new name is not in the index.
func (w *watcher) removeLeaving(inode object.InodeID) {
	for _, d := range slices.Clone(w.index.links[inode]) {
		if d.leaving {
			w.remove(d)
		}
	}
}

// remove deletes a name. For a directory above the prefix, it reports the topmost covered keys.
func (w *watcher) remove(d *dentry) {
	key := d.key()
	if !w.covers(key) {
		for _, name := range slices.Sorted(maps.Keys(d.children)) {
			w.remove(d.children[name])
		}
	}
	w.index.remove(d)
	w.emit(Removed, key, "")
}
