package replication

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// versionPlace is where a version of a key stands, or would stand; ctx is withVersions'.
func (n *Node) versionPlace(ctx context.Context, root object.InodeID, key, name string) (place, error) {
	epoch, err := n.epochNow(ctx)
	if err != nil {
		return place{}, err
	}
	return n.walkTo(ctx, epoch, root, versionsDir+"/"+key+"\x00"+name)
}

// kept is a version that a key does not lead to any more.
type kept struct {
	name  string
	inode object.InodeID
	born  int64
	kind  byte
}

func (k *kept) marker() bool { return k.kind == kindMarker || k.kind == kindNullMarker }
func (k *kept) null() bool   { return k.kind == kindNull || k.kind == kindNullMarker }

// eachKept calls f for the versions of a key that it does not lead to any more, latest first, until it returns false. It reads a page at a time; ctx is withVersions'.
func (n *Node) eachKept(ctx context.Context, root object.InodeID, key string, page int, f func(k kept) bool) error {
	for from := ""; ; {
		var list []kept
		more := false
		err := n.retry(ctx, func() error {
			p, err := n.versionPlace(ctx, root, key, "")
			if list, more = nil, false; err != nil || !p.found() {
				return err
			}
			_, entries, stored, err := n.readDir(ctx, nil, p.dir, p.name+from, page, false, false)
			if object.IsKind(err, object.KindStale) {
				return nil // the last one went meanwhile, and the directory with it
			}
			more = len(entries) == page
			for i, e := range entries {
				name, ours := strings.CutPrefix(stored[i], p.name)
				if !ours {
					more = false
					break
				}
				if born, kind, ok := parseVersion(name); ok {
					list = append(list, kept{name, e.Inode, born, kind})
				}
			}
			return err
		})
		if err != nil {
			return err
		}
		for _, k := range list {
			if !f(k) {
				return nil
			}
		}
		if !more || len(list) == 0 {
			return nil
		}
		from = list[len(list)-1].name + "\x00"
	}
}

// keptVersions are the first ones of a key.
func (n *Node) keptVersions(ctx context.Context, root object.InodeID, key string, limit int) (list []kept, err error) {
	err = n.eachKept(withVersions(ctx), root, key, limit, func(k kept) bool {
		list = append(list, k)
		return len(list) < limit
	})
	return list, err
}

// keptNull is the one without a number, or nil. It is looked for among all.
func (n *Node) keptNull(ctx context.Context, root object.InodeID, key string) (found *kept, err error) {
	err = n.eachKept(withVersions(ctx), root, key, DefaultListLimit, func(k kept) bool {
		if k.null() {
			found = &k
		}
		return found == nil
	})
	return found, err
}

// latest is the time of the latest version that a key has, or had.
func (n *Node) latest(ctx context.Context, p *place, v *control.Versioning, now *object.Inode) (int64, error) {
	at := v.Since
	if now != nil {
		at = max(at, now.Btime)
	}
	last, err := n.keptVersions(ctx, p.bucket, p.key, 1)
	if len(last) > 0 {
		at = max(at, last[0].born)
	}
	return at, err
}

// keepVersion gives what a key leads to its name among the versions.
func (n *Node) keepVersion(ctx context.Context, p *place, v *control.Versioning, i *object.Inode) error {
	ctx = withVersions(ctx)
	name, born := nameNow(v, i), i.Btime
	if isNull(v, i) {
		switch other, err := n.keptNull(ctx, p.bucket, p.key); {
		case err != nil:
			return err
		case other != nil && other.inode != i.ID: // a file that was renamed to this key: none of the two is lost
			name = versionName(born, kindNumbered)
		}
	}
	for {
		err := n.retry(ctx, func() error {
			at, err := n.versionPlace(ctx, p.bucket, p.key, name)
			if err != nil {
				return err
			}
			_, err = n.withParents(ctx, &at, n.spread(), func() (*namespace.Result, error) {
				return n.link(ctx, i.ID, at.dir, at.name, at.epoch, false)
			})
			if object.IsKind(err, object.KindExists) {
				file, _, look := n.entryUnder(ctx, at.epoch, at.dir, at.name)
				if look != nil || file != nil && file.Inode == i.ID {
					return look // whoever replaces it at the same time was faster
				}
			}
			return err
		})
		if !object.IsKind(err, object.KindExists) {
			if object.IsKind(err, object.KindStale) {
				return again{err} // replaced, and gone
			}
			return err
		}
		// Another version has that very time.
		name = versionName(born, kindNumbered)
		born++
	}
}

// maxSnap bounds the files whose content is kept before they are written in place: who opens one waits for that.
const maxSnap = 64 << 30

// Snap keeps the content of a file, which a name leads to, as a version, where its bucket keeps them: it is about to be changed in
// place. The file then has a later time of birth, and is another version. That costs no data. Who was renamed meanwhile goes without.
func (n *Node) Snap(ctx context.Context, ino, dir object.InodeID, name string) error {
	ctx = withoutToken(ctx)
	name, err := n.ownName(ctx, dir, name)
	if err != nil {
		return err
	}
	if err := n.watch(ctx, ino, dir, name); err != nil {
		return err
	}
	return n.retry(ctx, func() error {
		p, err := n.placeOf(ctx, dir, name)
		if err != nil || p == nil {
			return err
		}
		now, _, err := n.nowAt(ctx, p)
		if err != nil || now == nil || now.ID != ino || now.Size == 0 {
			return err
		}
		if enabled, _ := n.VersioningOf(p.bucket); enabled && n.Upgraded(ctx) {
			done, err := n.spendOnCopy(ctx, p, now)
			if err != nil {
				return err
			}
			defer done()
		}
		return n.keepCopy(ctx, p, now, namespace.Cond{})
	})
}

// spendOnCopy is spend for the version that keepCopy is about to make of a file.
func (n *Node) spendOnCopy(ctx context.Context, p *place, file *object.Inode) (done func(), err error) {
	g := growth{like: file.ID, Usage: namespace.Usage{Inodes: 1}}
	if !n.Upgraded(ctx) {
		g.Bytes = file.Blocks
	}
	g.less = func(ctx context.Context) (namespace.Usage, error) {
		if copied, err := n.copied(ctx, p, file); copied == nil {
			return namespace.Usage{}, err
		}
		return g.Usage, nil
	}
	return n.spend(ctx, g)
}

// keepCopy puts a copy of what a key leads to among its versions, and has the file be a later one, on a condition.
func (n *Node) keepCopy(ctx context.Context, p *place, now *object.Inode, c namespace.Cond) error {
	v := n.versioning(p.bucket)
	if now.Type != object.TypeRegular || now.Size > maxSnap || v == nil || !v.Enabled() || now.Retain.Holds(time.Now().UnixNano(), false) {
		return nil
	}
	if err := n.snap(withVersions(ctx), p, v, now.ID); err != nil {
		return err
	}
	latest, err := n.latest(ctx, p, v, now)
	if err == nil {
		_, err = n.do(ctx, now.ID.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: now.ID, Born: max(time.Now().UnixNano(), latest+1), Cond: c}})
	}
	return err
}

// copied is the latest version of a key where that is a copy of what the file has now, else nil.
func (n *Node) copied(ctx context.Context, p *place, now *object.Inode) (*kept, error) {
	first, err := n.keptVersions(ctx, p.bucket, p.key, 1)
	if err != nil || len(first) == 0 {
		return nil, err
	}
	i, err := n.GetAttr(ctx, first[0].inode)
	if err != nil || !i.Copies(now) {
		return nil, unlessStale(err)
	}
	return &first[0], nil
}

// snap puts a copy of a file among its versions, unless there is one; ctx is withVersions'. It takes nothing away there, whoever else is at it.
func (n *Node) snap(ctx context.Context, p *place, v *control.Versioning, ino object.InodeID) error {
	r, err := n.OpenInode(ctx, ino)
	if err != nil {
		return err
	}
	defer r.Close()
	src := r.Inode() // who was faster made the copy before the file became a later version: so it is looked for now
	if copied, err := n.copied(ctx, p, src); err != nil || copied != nil {
		return err
	}
	node := newInode(object.TypeRegular, NewNode{Mode: src.Mode, UID: src.UID, GID: src.GID})
	node.ContentType, node.Meta, node.SHA256, node.Xattrs, node.ETagValue = src.ContentType, src.Meta, src.SHA256, src.Xattrs, src.ETagValue
	node.Mtime, node.Btime, node.Null, node.CopyOf, node.CopyAt = src.Mtime, src.Btime, src.Null, src.ID, src.Version
	node.SSE = src.SSE
	for name := nameNow(v, src); ; name = versionName(node.Btime, kindNumbered) {
		at, err := n.versionPlace(ctx, p.bucket, p.key, name)
		if err != nil {
			return err
		}
		_, err = n.withParents(ctx, &at, ino.Partition(), func() (*namespace.Result, error) {
			return n.putSnapshot(ctx, &at, node, r)
		})
		if !object.IsKind(err, object.KindExists) {
			return err
		}
		there, _, err := n.nowAt(ctx, &at)
		if err != nil || there != nil && there.Copies(src) {
			return err // of somebody who opened it at the same time
		}
		node.Btime++ // the file itself stands there, for somebody who is replacing it, or was about to
	}
}

// putSnapshot gives a copy of a file a free name. The copy is created in the file's partition, where
// their shared bytes can be charged once.
func (n *Node) putSnapshot(ctx context.Context, at *place, node object.Inode, r *Reader) (*namespace.Result, error) {
	if !n.Upgraded(ctx) {
		body, err := n.share(ctx, []*Reader{r}, at.dir.Partition())
		if err != nil {
			return nil, err
		}
		return n.swapStaged(ctx, at, &namespace.Put{Dir: at.dir, Name: at.name, Node: node, Body: body, Exclusive: true})
	}
	src := r.Inode()
	node.Modified, node.ETagValue = src.LastModified(), src.ETag()
	if err := n.inherit(ctx, &node, at.dir); err != nil {
		return nil, err
	}
	part := src.ID.Partition()
	body, err := n.share(ctx, []*Reader{r}, part)
	if err != nil {
		return nil, err
	}
	birth := &namespace.Birth{Node: node, Body: &body, Origin: &namespace.Origin{Inode: src.ID, Content: src.Content}}
	result, err := n.transact(ctx, plan{
		halves:  []half{{part, namespace.Half{Birth: birth}}},
		decider: at.dir.Partition(),
		epoch:   at.epoch,
		decide: func(prepared []*namespace.Result) *namespace.Decide {
			return &namespace.Decide{PutDentry: &namespace.PutDentry{Dir: at.dir, Name: at.name, Inode: prepared[0].Inode.ID, Type: node.Type}}
		},
	})
	if err != nil {
		n.unstage(part, body) // this does nothing if the inode took the content
	}
	return result, err
}

// nowAt is what a place's name leads to, for who is about to replace it: nil where it is free. A name whose inode is gone is told as lost.
func (n *Node) nowAt(ctx context.Context, p *place) (now *object.Inode, lost bool, err error) {
	for was := object.InodeID(0); ; {
		file, _, err := n.entryUnder(ctx, p.epoch, p.dir, p.name)
		if err != nil || file == nil {
			return nil, false, err
		}
		now, err := n.GetAttr(ctx, file.Inode)
		switch {
		case err != nil && !object.IsKind(err, object.KindStale):
			return nil, false, err
		case err == nil && now.Nlink > 0:
			return now, false, nil
		case was == file.Inode:
			return nil, true, nil // the name led there after it was found gone
		}
		was = file.Inode
	}
}

// swapKeeping is swap where versions are kept.
func (n *Node) swapKeeping(ctx context.Context, p *place, put *namespace.Put, v *control.Versioning) (*namespace.Result, error) {
	now, lost, err := n.nowAt(ctx, p)
	if err != nil {
		return nil, err
	}
	next := *put
	latest, err := n.latest(ctx, p, v, now)
	if err != nil {
		return nil, err
	}
	next.Node.Btime, next.Node.Null = max(time.Now().UnixNano(), latest+1), !v.Enabled()
	if v.Locks && v.Retain.Mode != object.NoRetention && (next.Node.Retain == nil || next.Node.Retain.Mode == object.NoRetention) {
		l := object.Retention{Mode: v.Retain.Mode, Until: v.Retain.Until(next.Node.Btime)}
		l.Hold = next.Node.Retain != nil && next.Node.Retain.Hold
		next.Node.Retain = &l
	}
	var r *namespace.Result
	if now == nil {
		if lost && !put.Cond.Empty() {
			return nil, object.Errorf(object.KindCorrupt, "the key leads to an inode that is gone: write the object anew without conditions")
		}
		next.Free = !lost
		r, err = n.do(ctx, p.dir.Partition(), &namespace.Command{Epoch: p.epoch, Token: token(ctx), Put: &next})
	} else {
		if err := put.Cond.Check(now); err != nil {
			return nil, err
		}
		if err := n.keepUnlessNull(ctx, p, v, now); err != nil {
			return nil, err
		}
		r, err = n.swapHeld(ctx, p, &next, now.ID)
	}
	if err == nil && !v.Enabled() && (now == nil || !isNull(v, now)) { // else that was the one
		n.dropNull(ctx, p)
	}
	return r, err
}

// keepUnlessNull is keepVersion; while versioning is suspended, what has no number is replaced for good.
func (n *Node) keepUnlessNull(ctx context.Context, p *place, v *control.Versioning, now *object.Inode) error {
	if !v.Enabled() && isNull(v, now) {
		return nil
	}
	return n.keepVersion(ctx, p, v, now)
}

// dropNull removes the kept version without a number: another has taken its place. One that stays after an error is not shown.
func (n *Node) dropNull(ctx context.Context, p *place) {
	k, err := n.keptNull(ctx, p.bucket, p.key)
	if k != nil {
		err = unlessNotFound(n.dropKept(withVersions(ctx), p.bucket, p.key, k.name))
	}
	n.logged("the version that another one replaced", err)
}

// dropKept removes a kept version for good, unless a lock holds it; ctx is withVersions'. KindNotFound: it is not there, or came back
// to its key just now.
func (n *Node) dropKept(ctx context.Context, root object.InodeID, key, name string) error {
	return n.retry(ctx, func() error {
		at, err := n.versionPlace(ctx, root, key, name)
		if err == nil && !at.found() {
			err = errNoVersion()
		}
		if err != nil {
			return err
		}
		now, _, err := n.nowAt(ctx, &at)
		if err == nil && now == nil { // or it leads to what is gone
			_, err = n.deleteFile(ctx, &at, namespace.Cond{})
		} else if err == nil {
			err = n.end(ctx, &at, now)
		}
		return err
	})
}

// end removes a version for good, unless a lock holds it. It may have other names.
func (n *Node) end(ctx context.Context, at *place, i *object.Inode) error {
	_, err := n.transact(ctx, plan{
		halves:  []half{{i.ID.Partition(), namespace.Half{Hold: &namespace.Hold{Inode: i.ID, Final: true, Bypass: bypasses(ctx)}}}},
		decider: at.dir.Partition(),
		epoch:   at.epoch,
		decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{Unlink: &namespace.Unlink{Dir: at.dir, Name: at.name, Inode: i.ID, Cascade: at.chain}}
		},
	})
	return err
}

func unlessNotFound(err error) error {
	if object.IsKind(err, object.KindNotFound) {
		return nil
	}
	return err
}

// deleteKeeping is deleteFile where versions are kept.
func (n *Node) deleteKeeping(ctx context.Context, p *place, c namespace.Cond, v *control.Versioning) (*namespace.Result, error) {
	now, lost, err := n.nowAt(ctx, p)
	switch {
	case err != nil:
		return nil, err
	case lost:
		return n.do(ctx, p.dir.Partition(), &namespace.Command{Epoch: p.epoch, Token: token(ctx), Unlink: &namespace.Unlink{Dir: p.dir, Name: p.name, Cond: c, Cascade: p.chain}})
	}
	if err := c.Check(now); err != nil {
		return nil, err
	}
	if now == nil {
		return nil, errNoObject()
	}
	if err := n.keepUnlessNull(ctx, p, v, now); err != nil {
		return nil, err
	}
	return n.deleteHeld(ctx, p.epoch, &namespace.Unlink{Dir: p.dir, Name: p.name, Inode: now.ID, Cond: c, Cascade: p.chain})
}

// DeleteMarked is Delete as S3 has it: where the bucket keeps versions, a delete marker becomes the latest one, also of a
// key that leads to nothing, and its id is returned.
func (n *Node) DeleteMarked(ctx context.Context, bucket, key string, c Conditions) (marker string, err error) {
	err = n.Delete(ctx, bucket, key, c)
	if err != nil && (!object.IsKind(err, object.KindNotFound) || len(c.IfMatch) > 0) {
		return "", err
	}
	marker, merr := n.mark(ctx, bucket, key, err == nil)
	if merr != nil || marker != "" {
		err = merr
	}
	return marker, err
}

// mark makes a delete marker the latest version of a key; "" where the bucket keeps none. A deletion is not refused for want of a quota,
// so a marker counts, and may take the bucket over it; where nothing was deleted, and there is no room, there is none.
func (n *Node) mark(ctx context.Context, bucket, key string, deleted bool) (string, error) {
	if strings.HasSuffix(key, "/") || !deleted && checkKey(key, true) != nil {
		return "", nil
	}
	_, root, err := n.root(ctx, bucket)
	v := n.versioning(root)
	if err != nil || v == nil {
		return "", err
	}
	p, kind := place{bucket: root, key: key}, byte(kindMarker)
	if !v.Enabled() {
		kind = kindNullMarker
		n.dropNull(ctx, &p)
	}
	if !deleted {
		done, err := n.spend(ctx, growth{like: root, Usage: namespace.Usage{Inodes: 1}})
		if object.IsKind(err, object.KindQuota) {
			return "", nil
		} else if err != nil {
			return "", err
		}
		defer done()
	}
	latest, err := n.latest(ctx, &p, v, nil)
	if err != nil {
		return "", err
	}
	name := versionName(max(time.Now().UnixNano(), latest+1), kind)
	ctx = withVersions(ctx)
	err = n.retry(ctx, func() error {
		at, err := n.versionPlace(ctx, root, key, name)
		if err != nil {
			return err
		}
		_, err = n.withParents(ctx, &at, n.spread(), func() (*namespace.Result, error) {
			return n.swap(ctx, &at, &namespace.Put{Dir: at.dir, Name: at.name, Node: newInode(object.TypeRegular, NewNode{Mode: 0o444})})
		})
		return err
	})
	return versionID(name), err
}

// unlinkKeeping is Unlink where versions are kept.
func (n *Node) unlinkKeeping(ctx context.Context, p *place) (*namespace.Result, error) {
	un := &namespace.Unlink{Dir: p.dir, Name: p.name, Mount: true}
	now, _, err := n.nowAt(ctx, p)
	if err != nil {
		return nil, err
	}
	if now == nil { // or it leads to what is gone
		return n.do(ctx, p.dir.Partition(), &namespace.Command{Token: token(ctx), Unlink: un})
	}
	if err := n.keepUnlessNull(ctx, p, n.versioning(p.bucket), now); err != nil {
		return nil, err
	}
	un.Inode = now.ID
	return n.deleteHeld(ctx, 0, un)
}

// keepTarget keeps what a rename is about to replace, and has it replace nothing else. What comes in becomes the latest version.
func (n *Node) keepTarget(ctx context.Context, rn *renaming, e *namespace.Entry) error {
	p, err := rn.to, error(nil)
	if p == nil {
		p, err = n.placeOf(ctx, rn.newDir, rn.newName)
	}
	if err != nil || p == nil || e.Type == object.TypeDirectory {
		return err
	}
	v := n.versioning(p.bucket)
	if v == nil {
		return nil
	}
	now, lost, err := n.nowAt(ctx, p)
	if err != nil || lost || now != nil && now.ID == e.Inode {
		return err
	}
	latest, err := n.latest(ctx, p, v, now)
	if err != nil {
		return err
	}
	comes, err := n.GetAttr(ctx, e.Inode)
	if err != nil {
		return unlessStale(err)
	}
	if comes.Btime <= latest || comes.Null == v.Enabled() {
		born := &namespace.SetAttr{Inode: e.Inode, Born: max(time.Now().UnixNano(), latest+1), Null: !v.Enabled()}
		if _, err := n.do(withoutToken(ctx), e.Inode.Partition(), &namespace.Command{SetAttr: born}); err != nil {
			return err
		}
	}
	if rn.over = new(object.InodeID); now == nil {
		return nil
	}
	*rn.over = now.ID
	return n.keepUnlessNull(ctx, p, v, now)
}

// movable refuses to rename what is locked, and in a bucket with locks every directory: versions stay under their keys. mv copies
// and removes then, as between two filesystems.
func (n *Node) movable(ctx context.Context, rn *renaming, e *namespace.Entry) error {
	if s := n.state.Load(); rn.back || s == nil || !slices.ContainsFunc(s.Versioned, func(v *control.Versioning) bool { return v.Locks }) {
		return nil
	}
	root, err := n.rootOf(ctx, rn.dir)
	if err != nil {
		return err
	}
	if v := n.versioning(root); v == nil || !v.Locks {
		return nil
	}
	if e.Type == object.TypeDirectory {
		return object.Errorf(object.KindCrossDevice, "objects of this bucket can be locked, so its directories are not renamed: copy them")
	}
	i, err := n.GetAttr(ctx, e.Inode)
	if err == nil && i.Retain.Holds(time.Now().UnixNano(), false) {
		err = object.Errorf(object.KindCrossDevice, "the object is locked, and its version stays under this name: copy it")
	}
	return unlessStale(err)
}
