package fstest

import (
	"context"
	"io"
	"sort"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Lookup is Backend's.
func (f *Fake) Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	unlock, err := f.begin(ctx, "lookup")
	if err != nil {
		return nil, err
	}
	defer unlock()
	n, err := f.find(dir, name)
	if err != nil {
		return nil, err
	}
	return copyOf(n), nil
}

// get locks and returns an inode's record.
func (f *Fake) get(ctx context.Context, op string, ino object.InodeID) (*object.Inode, func(), error) {
	unlock, err := f.begin(ctx, op)
	if err != nil {
		return nil, nil, err
	}
	n := f.inodes[ino]
	if n == nil {
		unlock()
		return nil, nil, fail(object.KindStale)
	}
	return n, unlock, nil
}

// GetAttr is Backend's.
func (f *Fake) GetAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	n, unlock, err := f.get(ctx, "getattr", ino)
	if err != nil {
		return nil, err
	}
	defer unlock()
	return copyOf(n), nil
}

// Open is Backend's.
func (f *Fake) Open(ctx context.Context, ino object.InodeID, most int, known uint64) (*object.Inode, []byte, error) {
	n, unlock, err := f.get(ctx, "open", ino)
	if err != nil {
		return nil, nil, err
	}
	defer unlock()
	if n.Type != object.TypeRegular || n.Size == 0 || n.Size > int64(most) || n.Version == known {
		return copyOf(n), nil, nil
	}
	f.calls["content"]++
	content := make([]byte, n.Size)
	copy(content, f.content[ino])
	return copyOf(n), content, nil
}

// SetAttr is Backend's.
func (f *Fake) SetAttr(ctx context.Context, ino object.InodeID, a api.SetAttr) (*object.Inode, error) {
	n, _, err := f.once(ctx, "setattr", ino, func(n *object.Inode) (int64, error) { return 0, f.setAttr(n, a) })
	return n, err
}

func (f *Fake) setAttr(n *object.Inode, a api.SetAttr) error {
	if a.Size != nil {
		f.resize(n.ID, *a.Size)
	}
	f.changed(n, a.Size != nil)
	apply(n, a)
	return nil
}

func apply(n *object.Inode, a api.SetAttr) {
	set := func(to, from *uint32) {
		if from != nil {
			*to = *from
		}
	}
	set(&n.Mode, a.Mode)
	set(&n.UID, a.UID)
	set(&n.GID, a.GID)
	if a.Atime != nil {
		n.Atime = *a.Atime
	}
	if a.Mtime != nil {
		n.Mtime = *a.Mtime
	}
}

func (f *Fake) resize(ino object.InodeID, size int64) {
	c := f.content[ino]
	if size <= int64(len(c)) {
		f.content[ino] = c[:size:size]
		return
	}
	f.content[ino] = append(c, make([]byte, size-int64(len(c)))...)
}

// ReadDir is Backend's.
func (f *Fake) ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error) {
	_, unlock, err := f.get(ctx, "readdir", dir)
	if err != nil {
		return nil, "", err
	}
	defer unlock()
	var keys []string
	end := "" // no later key is needed, which saves sorting a large directory
	for key := range f.dirs[dir] {
		if key <= cursor || end != "" && key > end {
			continue
		}
		if keys = append(keys, key); len(keys)/2 > limit {
			sort.Strings(keys)
			keys, end = keys[:limit+1], keys[limit]
		}
	}
	sort.Strings(keys)
	next := ""
	if len(keys) > limit {
		keys = keys[:limit]
		next = keys[limit-1]
	}
	var out []object.DirEntry
	for _, key := range keys {
		n := f.inodes[f.dirs[dir][key]]
		name := key
		if n.IsDir() {
			name = strings.TrimSuffix(key, "/")
		}
		e := object.DirEntry{Dentry: object.Dentry{Name: name, Inode: n.ID, Type: n.Type}}
		if plus {
			e.Attr, e.Plain = copyOf(n), len(n.Xattrs) == 0
			e.Attr.Xattrs = nil
		}
		out = append(out, e)
	}
	return out, next, nil
}

// Make is Backend's.
func (f *Fake) Make(ctx context.Context, dir object.InodeID, name string, node api.NewNode) (n, parent *object.Inode, err error) {
	unlock, err := f.begin(ctx, "create")
	if err != nil {
		return nil, nil, err
	}
	defer unlock()
	_, err = f.find(dir, name)
	switch {
	case err == nil:
		return nil, nil, fail(object.KindExists)
	case !object.IsKind(err, object.KindNotFound):
		return nil, nil, err
	case dir == object.RootInode && object.FileType(node.Type) != object.TypeDirectory:
		return nil, nil, fail(object.KindPermission)
	}
	n = copyOf(f.mknod(dir, name, node))
	return n, copyOf(f.inodes[dir]), nil
}

// GetRoom is Backend's: there is plenty.
func (f *Fake) GetRoom(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	return f.GetAttr(ctx, ino)
}

// Reserve is Backend's: there is plenty.
func (f *Fake) Reserve(_ context.Context, _ object.InodeID, _, most int64) (api.Reservation, error) {
	return api.Reservation{Bytes: most}, nil
}

// Tmpfile is Backend's.
func (f *Fake) Tmpfile(ctx context.Context, dir object.InodeID, node api.NewNode) (*object.Inode, error) {
	unlock, err := f.begin(ctx, "tmpfile")
	if err != nil {
		return nil, err
	}
	defer unlock()
	if f.inodes[dir] == nil {
		return nil, fail(object.KindStale)
	}
	n := f.newInode(node)
	n.Nlink = 0
	f.holds[n.ID] = time.Now().Add(f.lease)
	return copyOf(n), nil
}

// Link is Backend's.
func (f *Fake) Link(ctx context.Context, ino, dir object.InodeID, name string) (*object.Inode, error) {
	n, unlock, err := f.get(ctx, "link", ino)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if _, err := f.find(dir, name); err == nil {
		return nil, fail(object.KindExists)
	}
	n.Nlink++
	f.changed(n, false)
	f.dirs[dir][name] = ino
	f.touchDir(dir, name, ino)
	return copyOf(n), nil
}

// Remove is Backend's.
func (f *Fake) Remove(ctx context.Context, dir object.InodeID, name string) (parent *object.Inode, err error) {
	unlock, err := f.begin(ctx, "unlink")
	if err != nil {
		return nil, err
	}
	defer unlock()
	n, err := f.find(dir, name)
	if err != nil {
		return nil, err
	}
	if n.IsDir() {
		return nil, fail(object.KindIsDirectory)
	}
	delete(f.dirs[dir], name)
	f.dropLink(n)
	f.touchDir(dir, name, 0)
	if n.Nlink == 0 {
		f.events[len(f.events)-1].Removed = api.ID(n.ID)
	}
	return copyOf(f.inodes[dir]), nil
}

// Rmdir is Backend's.
func (f *Fake) Rmdir(ctx context.Context, dir object.InodeID, name string) error {
	unlock, err := f.begin(ctx, "rmdir")
	if err != nil {
		return err
	}
	defer unlock()
	n, err := f.find(dir, name)
	switch {
	case err != nil:
		return err
	case !n.IsDir():
		return fail(object.KindNotDirectory)
	case len(f.dirs[n.ID]) > 0:
		return fail(object.KindNotEmpty)
	}
	f.index++
	delete(f.dirs[dir], name+"/")
	f.inodes[dir].Nlink--
	f.reap(n.ID)
	f.touchDir(dir, name, 0)
	return nil
}

// Rename is Backend's.
func (f *Fake) Rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string, flags api.RenameFlags) error {
	unlock, err := f.begin(ctx, "rename")
	if err != nil {
		return err
	}
	defer unlock()
	n, err := f.find(dir, name)
	if err != nil {
		return err
	}
	for d := newDir; n.IsDir() && d != 0; d = f.inodes[d].Parent {
		if d == n.ID {
			return fail(object.KindLoop)
		}
	}
	old, err := f.find(newDir, newName)
	if err != nil && !object.IsKind(err, object.KindNotFound) {
		return err
	}
	switch {
	case flags.Exchange && flags.Whiteout:
		return fail(object.KindInvalid)
	case flags.Exchange:
		return fail(object.KindNotSupported)
	case old == n:
		return nil // two names of one file: nothing happens
	case old != nil && flags.NoReplace:
		return fail(object.KindExists)
	case old != nil && old.IsDir() && !n.IsDir():
		return fail(object.KindIsDirectory)
	case old != nil && !old.IsDir() && n.IsDir():
		return fail(object.KindNotDirectory)
	case old != nil && old.IsDir() && len(f.dirs[old.ID]) > 0:
		return fail(object.KindNotEmpty)
	}
	f.index++
	if old != nil {
		delete(f.dirs[newDir], dirKey(old, newName))
		if old.IsDir() {
			f.inodes[newDir].Nlink--
			f.reap(old.ID)
		} else {
			f.dropLink(old)
		}
	}
	delete(f.dirs[dir], dirKey(n, name))
	f.dirs[newDir][dirKey(n, newName)] = n.ID
	if n.IsDir() {
		n.Parent = newDir
		f.inodes[dir].Nlink--
		f.inodes[newDir].Nlink++
	}
	f.changed(n, false)
	f.touchDir(dir, name, 0)
	f.touchDir(newDir, newName, n.ID)
	if flags.Whiteout {
		f.mknod(dir, name, api.NewNode{Type: api.Type(object.TypeCharDevice), UID: flags.UID, GID: flags.GID})
	}
	return nil
}

// ReadRange is Backend's.
func (f *Fake) ReadRange(ctx context.Context, ino object.InodeID, off int64, dst []byte, version uint64) (int, error) {
	n, unlock, err := f.get(ctx, "read", ino)
	if err != nil {
		return 0, err
	}
	defer unlock()
	if version != 0 && version != n.Version {
		return 0, fail(object.KindPrecondition)
	}
	if c := f.content[ino]; off < int64(len(c)) {
		return copy(dst, c[off:]), nil
	}
	return 0, nil
}

// Write is Backend's.
func (f *Fake) Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o api.WriteOptions) (*object.Inode, int64, error) {
	data, err := io.ReadAll(body)
	if err != nil {
		return nil, 0, err
	}
	return f.once(ctx, "write", ino, func(n *object.Inode) (int64, error) { return f.write(n, off, data, o) })
}

func (f *Fake) write(n *object.Inode, off int64, data []byte, o api.WriteOptions) (at int64, err error) {
	if len(o.Cond.IfMatch) > 0 && o.Cond.IfMatch[0] != n.ETag() {
		return 0, fail(object.KindPrecondition)
	}
	if o.Append {
		off = int64(len(f.content[n.ID]))
	}
	end := off + int64(len(data))
	if end > int64(len(f.content[n.ID])) || o.Truncate {
		f.resize(n.ID, end)
	}
	copy(f.content[n.ID][off:], data)
	f.filled(n, off, end)
	f.changed(n, true)
	apply(n, o.Attr)
	return off, nil
}

// Punch is Backend's.
func (f *Fake) Punch(ctx context.Context, ino object.InodeID, off, length int64, grow bool) (*object.Inode, error) {
	n, unlock, err := f.get(ctx, "punch", ino)
	if err != nil {
		return nil, err
	}
	defer unlock()
	c := f.content[ino]
	if size := int64(len(c)); off < size {
		clear(c[off:min(size, off+length)])
	}
	f.punched(n, off, off+length)
	if grow && off+length > int64(len(c)) {
		f.resize(ino, off+length)
	}
	f.changed(n, true)
	return copyOf(n), nil
}

// Snap is the Backend's: nothing here keeps versions.
func (f *Fake) Snap(context.Context, object.InodeID, object.InodeID, string) error { return nil }

func noVersions() error { return object.Errorf(object.KindNotFound, "nothing here keeps versions") }

// EarlierFiles is the Backend's.
func (f *Fake) EarlierFiles(context.Context, object.InodeID, string, int) ([]object.DirEntry, string, error) {
	return nil, "", noVersions()
}

// EarlierVersions is the Backend's.
func (f *Fake) EarlierVersions(context.Context, object.InodeID, string, string, int) ([]object.DirEntry, string, error) {
	return nil, "", noVersions()
}

// EarlierVersion is the Backend's.
func (f *Fake) EarlierVersion(context.Context, object.InodeID, string, string) (*object.Inode, error) {
	return nil, noVersions()
}

// Seek is Backend's. A file of the Fake has no holes.
func (f *Fake) Seek(ctx context.Context, ino object.InodeID, off, _ int64, hole bool) (int64, error) {
	n, unlock, err := f.get(ctx, "seek", ino)
	if err != nil {
		return 0, err
	}
	defer unlock()
	switch {
	case off >= n.Size:
		return 0, fail(object.KindRange)
	case hole:
		return n.Size, nil
	}
	return off, nil
}

// CopyRange is Backend's.
func (f *Fake) CopyRange(ctx context.Context, src object.InodeID, srcOff int64, dst object.InodeID, dstOff, length int64) (*object.Inode, int64, error) {
	n, unlock, err := f.get(ctx, "copy", dst)
	if err != nil {
		return nil, 0, err
	}
	defer unlock()
	from := f.content[src]
	if srcOff >= int64(len(from)) {
		return copyOf(n), 0, nil
	}
	data := append([]byte(nil), from[srcOff:min(int64(len(from)), srcOff+length)]...)
	if end := dstOff + int64(len(data)); end > int64(len(f.content[dst])) {
		f.resize(dst, end)
	}
	copy(f.content[dst][dstOff:], data)
	f.filled(n, dstOff, dstOff+int64(len(data)))
	f.changed(n, true)
	return copyOf(n), int64(len(data)), nil
}

// SetXattr is Backend's.
func (f *Fake) SetXattr(ctx context.Context, ino object.InodeID, name string, value []byte, create, replace bool) error {
	n, unlock, err := f.get(ctx, "setxattr", ino)
	if err != nil {
		return err
	}
	defer unlock()
	_, has := n.Xattrs[name]
	switch {
	case has && create:
		return fail(object.KindExists)
	case !has && replace:
		return fail(object.KindNoAttr)
	case n.Xattrs == nil:
		n.Xattrs = map[string][]byte{}
	}
	if name == object.XattrACL {
		list, err := object.ParseACL(value)
		if err != nil {
			return err
		}
		n.SetACL(list)
	} else {
		n.Xattrs[name] = append([]byte{}, value...)
	}
	f.changed(n, false)
	return nil
}

// RemoveXattr is Backend's.
func (f *Fake) RemoveXattr(ctx context.Context, ino object.InodeID, name string) error {
	n, unlock, err := f.get(ctx, "removexattr", ino)
	if err != nil {
		return err
	}
	defer unlock()
	if _, has := n.Xattrs[name]; !has {
		return fail(object.KindNoAttr)
	}
	delete(n.Xattrs, name)
	f.changed(n, false)
	return nil
}

// Hold is Backend's.
func (f *Fake) Hold(ctx context.Context, inos []object.InodeID) error {
	unlock, err := f.begin(ctx, "hold")
	if err != nil {
		return err
	}
	defer unlock()
	for _, ino := range inos {
		if f.inodes[ino] == nil {
			return fail(object.KindStale)
		}
		f.holds[ino] = time.Now().Add(f.lease)
	}
	return nil
}

// Endpoint is Backend's.
func (f *Fake) Endpoint() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.node
}

// SetEndpoint makes another node answer, which knows of no hold.
func (f *Fake) SetEndpoint(node string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.node != node {
		clear(f.holds)
	}
	f.node = node
}

// Release is Backend's.
func (f *Fake) Release(ctx context.Context, inos []object.InodeID) error {
	unlock, err := f.begin(ctx, "release")
	if err != nil {
		return err
	}
	defer unlock()
	for _, ino := range inos {
		f.drop(ino)
	}
	return nil
}

// Accessed is Backend's.
func (f *Fake) Accessed(ctx context.Context, reads []api.Access) error {
	unlock, err := f.begin(ctx, "accessed")
	if err != nil {
		return err
	}
	defer unlock()
	for _, a := range reads {
		if n := f.inodes[object.InodeID(a.Inode)]; n != nil && n.Atime == a.Was {
			f.index++
			n.Atime, n.Change = a.At, f.index
		}
	}
	return nil
}

// StatFS is Backend's.
func (f *Fake) StatFS(ctx context.Context, _ object.InodeID) (api.Usage, error) {
	unlock, err := f.begin(ctx, "statfs")
	if err != nil {
		return api.Usage{}, err
	}
	defer unlock()
	return api.Usage{TotalBytes: 1 << 40, FreeBytes: 1 << 39, TotalInodes: 1 << 30, FreeInodes: 1 << 29}, nil
}
