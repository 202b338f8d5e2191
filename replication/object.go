package replication

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Put stores the whole body as the object's new content: a new inode that one
// step swaps in. An error of body stores nothing and is returned. A key that
// ends in "/" makes an explicit directory and takes no body.
func (n *Node) Put(ctx context.Context, bucket, key string, body io.Reader, o PutOptions) (Object, error) {
	ino, err := n.putObject(ctx, bucket, key, body, o)
	if err != nil {
		return Object{}, object.WithOp(err, "put", bucket, key)
	}
	return Object{Bucket: bucket, Key: key, Inode: ino}, nil
}

func (n *Node) putObject(ctx context.Context, bucket, key string, body io.Reader, o PutOptions) (*object.Inode, error) {
	if err := n.checkTarget(ctx, bucket, key, o.RawKey); err != nil {
		return nil, err
	}
	isDir := strings.HasSuffix(key, "/")
	owner, like := n.spread(), object.RootInode // of no chunks, where the body is small: it is not looked for
	if isDir || o.Size < 0 || o.Size > object.MaxInline {
		p, err := n.locate(ctx, bucket, key)
		if err != nil {
			return inodeOf(n.orKept(ctx, err))
		}
		// The chunks belong to the partition that the object's directory lives in,
		// or will live in; what is missing will be like the directory above it.
		if like = p.dir; p.found() {
			owner = p.dir.Partition()
		}
		if err := n.room(ctx, n.putting(&p, max(0, o.Size))); err != nil {
			return inodeOf(n.orKept(ctx, err))
		}
	}
	c, err := (*cover)(nil), error(nil)
	if !isDir {
		c, err = n.coverAt(ctx, bucket, o.Encryption)
	}
	rc := (*received)(nil)
	if err == nil {
		rc, err = n.receive(ctx, owner, like, body, o.Size, n.cfg.MaxObjectSize, c)
	}
	if err != nil {
		return inodeOf(n.orKept(ctx, err))
	}
	if isDir {
		n.discard(rc)
		if rc.body.Size > 0 {
			return nil, object.Errorf(object.KindInvalid, "a key that ends in \"/\" is a directory and takes no body")
		}
		return n.putMarker(ctx, bucket, key, o)
	}
	return n.commitObject(ctx, bucket, key, rc, n.newPut(ctx, n.objectNode(ctx, o, rc), o.Cond, o.explicit()))
}

func inodeOf(r *namespace.Result, err error) (*object.Inode, error) {
	if err != nil {
		return nil, err
	}
	return r.Inode, nil
}

// objectNode is the record of an object to be put.
func (n *Node) objectNode(ctx context.Context, o PutOptions, rc *received) object.Inode {
	mode := o.Mode
	if !o.explicit().mode {
		mode = 0o644
	}
	node := newInode(object.TypeRegular, NewNode{Mode: mode, UID: o.UID, GID: o.GID})
	node.ContentType, node.ETagValue, node.Meta, node.SHA256 = o.ContentType, o.ETag, o.Meta, rc.cover.digest(rc.sha256)
	node.SSE = rc.cover.sse()
	if !o.Mtime.IsZero() {
		node.Mtime = o.Mtime.UnixNano()
		if o.ETag != "" && n.Upgraded(ctx) { // an import keeps both validators of its source
			node.Modified = node.Mtime
		}
	}
	if o.Seal != nil {
		o.Seal(&node)
	}
	return node
}

// commitObject gives a received body its name. Whatever happens, the body is
// settled afterwards.
func (n *Node) commitObject(ctx context.Context, bucket, key string, rc *received, put namespace.Put) (*object.Inode, error) {
	r, err := n.once(ctx, func(ctx context.Context) (*namespace.Result, error) {
		p, err := n.locate(ctx, bucket, key)
		if err != nil {
			return nil, err
		}
		if !p.found() {
			if err := put.Cond.Check(nil); err != nil {
				return nil, err
			}
		}
		return n.withParents(ctx, &p, rc.owner, func() (*namespace.Result, error) {
			if err := n.adopt(ctx, rc, p.dir.Partition()); err != nil {
				return nil, err
			}
			return n.swap(ctx, &p, putAt(put, &p, rc.body))
		})
	})
	n.settleUpload(rc, r, err)
	if err != nil {
		return nil, err
	}
	return r.Inode, nil
}

// putAt completes a command of newPut for one attempt.
func putAt(put namespace.Put, p *place, body namespace.Body) *namespace.Put {
	put.Dir, put.Name, put.Body = p.dir, p.name, body
	return &put
}

// swap applies a Put. Where its conditions, or what it inherits, are about an
// inode of another partition, that is held as it is while the name changes. If
// that is gone, and the name led to it all the same, an unconditional Put
// replaces the name and inherits nothing.
func (n *Node) swap(ctx context.Context, p *place, put *namespace.Put) (*namespace.Result, error) {
	size := allocated(&put.Body)
	if put.Origin != nil && put.Origin.Inode.Partition() == p.dir.Partition() && n.versioning(p.bucket) != nil {
		size = 0 // the two versions are charged once
	}
	done, err := n.spend(ctx, n.putting(p, size))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx = n.telling(ctx, p.bucket, p.key, cause(ctx), namespace.Object{})
	put.Node.At = n.spotIn(p)
	if v := n.versioning(p.bucket); v != nil && !amongVersions(ctx) {
		return n.swapKeeping(ctx, p, put, v)
	}
	put.Ask = put.Inherit
	send := func() (*namespace.Result, error) {
		return n.do(ctx, p.dir.Partition(), &namespace.Command{Epoch: p.epoch, Token: token(ctx), Put: put})
	}
	return n.judged(ctx, send, func(id object.InodeID) (*namespace.Result, error) {
		return n.swapHeld(ctx, p, put, id)
	}, func(id object.InodeID) (*namespace.Result, error) {
		if !put.Cond.Empty() {
			return nil, errDangling(id)
		}
		put.Ask = false
		return send()
	})
}

// swapHeld applies a Put while the name leads to an inode, which is held as it is until then.
func (n *Node) swapHeld(ctx context.Context, p *place, put *namespace.Put, id object.InodeID) (*namespace.Result, error) {
	held := *put
	held.Inode, held.Inherit, held.Ask, held.Cond = id, false, false, namespace.Cond{} // the hold judges them
	hold := &namespace.Hold{Inode: id, Cond: put.Cond, Still: put.Inherit}
	return n.transact(ctx, plan{
		halves:  []half{{id.Partition(), namespace.Half{Hold: hold}}},
		decider: p.dir.Partition(),
		epoch:   p.epoch,
		decide: func(prepared []*namespace.Result) *namespace.Decide {
			if put.Inherit {
				held.Ownership = put.Ownership.Replacing(&held.Node, prepared[0].Inode)
			}
			return &namespace.Decide{Put: &held}
		},
	})
}

// putting is the growth of a bucket that gets an object of a size in a place.
func (n *Node) putting(p *place, size int64) growth {
	g := growth{like: p.dir, Usage: namespace.Usage{Bytes: size, Inodes: 1}}
	if p.found() && !p.isDir && n.versioning(p.bucket) == nil { // else what is replaced is kept
		g.less = n.replaced(p.dir, p.name)
	}
	return g
}

// judged sends an entry about a name. Where it answers that the name's inode
// lives elsewhere and is to be asked first, held does both; dangling is called
// instead where that inode is gone and the name leads to it nevertheless.
func (n *Node) judged(ctx context.Context, send func() (*namespace.Result, error), held, dangling func(object.InodeID) (*namespace.Result, error)) (*namespace.Result, error) {
	r, err := send()
	if r == nil || r.Elsewhere == 0 {
		return r, err
	}
	id := r.Elsewhere
	if r, err = held(id); !errors.Is(err, errAgain) {
		return r, err
	}
	lost, gerr := n.isGone(ctx, id)
	if gerr != nil || !lost {
		return r, err
	}
	// It is gone: does the name lead there still?
	r, err = send()
	if r == nil || r.Elsewhere == 0 {
		return r, err
	}
	if r.Elsewhere != id {
		return r, again{err} // replaced meanwhile
	}
	return dangling(id)
}

// adopt makes a received body fit for a partition that does not own its
// chunks (somebody else made the directory meanwhile): it is staged there, with
// references at the owner.
func (n *Node) adopt(ctx context.Context, rc *received, part object.PartitionID) error {
	if part == rc.owner || len(rc.chunks) == 0 {
		return nil
	}
	if rc.body.Staged {
		return object.Errorf(object.KindConflict, "the directory was made elsewhere meanwhile: send the object again")
	}
	st := &namespace.Stage{Owner: n.incarnation, Body: namespace.Body{Content: rc.body.Content, Extents: rc.body.Extents}}
	_, err := n.transact(withoutToken(ctx), plan{
		halves:  refHalves(rc.body.Extents, []object.PartitionID{rc.owner}, true),
		decider: part,
		decide:  func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Stage: st} },
	})
	if err != nil {
		if uncertain(err) {
			rc.uncertain = true
			n.leftovers.add(part, rc.body.Content)
		}
		return err
	}
	rc.body.Extents, rc.body.Staged, rc.owner = nil, true, part
	return nil
}

// swapStaged is swap with a content that was staged for it, which goes when the
// swap did not happen.
func (n *Node) swapStaged(ctx context.Context, p *place, put *namespace.Put) (*namespace.Result, error) {
	r, err := n.swap(ctx, p, put)
	switch {
	case err != nil && uncertain(err):
		n.leftovers.add(p.dir.Partition(), put.Body.Content)
	case err != nil || r.Recalled:
		n.unstage(p.dir.Partition(), put.Body)
	}
	return r, err
}

// putMarker makes a directory explicit, and makes it first if it is missing.
func (n *Node) putMarker(ctx context.Context, bucket, key string, o PutOptions) (*object.Inode, error) {
	c := cond(o.Cond)
	r, err := n.once(ctx, func(ctx context.Context) (*namespace.Result, error) {
		p, err := n.locate(ctx, bucket, key)
		if err != nil {
			return nil, err
		}
		dir := object.InodeID(0)
		if p.found() {
			if dir, err = n.subdir(ctx, p.dir, p.name); err != nil {
				return nil, err
			}
		}
		if dir == 0 {
			if err := c.Check(nil); err != nil {
				return nil, err
			}
			p.missing = append(slices.Clone(p.missing), p.name)
		} else {
			p.chain = &namespace.Cascade{Parent: p.dir, Name: p.name, Up: p.chain}
			p.dir = dir
		}
		return n.withParents(ctx, &p, n.spread(), func() (*namespace.Result, error) {
			ctx := n.telling(ctx, p.bucket, p.key, cause(ctx), namespace.Object{})
			a := &namespace.SetAttr{Inode: p.dir, Explicit: true, Cond: c, Meta: o.Meta, SetMeta: o.Meta != nil}
			if err := n.honorAttributes(ctx, a, o); err != nil {
				return nil, err
			}
			return n.do(ctx, p.dir.Partition(), &namespace.Command{Epoch: p.epoch, Token: token(ctx), SetAttr: a})
		})
	})
	if err != nil {
		return nil, err
	}
	return r.Inode, nil
}

// Delete removes the name; KindNotFound when there is none. Under "dir/" an
// explicit directory: it goes when it is empty, and becomes implicit otherwise
// (its marker goes, as in S3).
func (n *Node) Delete(ctx context.Context, bucket, key string, c Conditions) error {
	if err := checkPath(key); err != nil {
		return object.WithOp(err, "delete", bucket, key)
	}
	_, err := n.once(ctx, func(ctx context.Context) (*namespace.Result, error) {
		p, err := n.locate(ctx, bucket, key)
		if err != nil {
			return nil, err
		}
		if !p.found() {
			return nil, errNoObject()
		}
		if p.isDir {
			return n.deleteMarker(ctx, &p, c)
		}
		return n.deleteFile(ctx, &p, cond(c))
	})
	return object.WithOp(err, "delete", bucket, key)
}

func (n *Node) deleteFile(ctx context.Context, p *place, c namespace.Cond) (*namespace.Result, error) {
	ctx = n.removing(ctx, p.bucket, p.key)
	if v := n.versioning(p.bucket); v != nil && !amongVersions(ctx) {
		return n.deleteKeeping(ctx, p, c, v)
	}
	un := &namespace.Unlink{Dir: p.dir, Name: p.name, Cond: c, Cascade: p.chain}
	return n.judged(ctx, func() (*namespace.Result, error) {
		r, err := n.do(ctx, p.dir.Partition(), &namespace.Command{Epoch: p.epoch, Token: token(ctx), Unlink: un})
		if object.IsKind(err, object.KindIsDirectory) {
			return r, errNoObject() // the key without "/" is not there
		}
		return r, err
	}, func(id object.InodeID) (*namespace.Result, error) {
		held := *un
		held.Inode = id
		return n.deleteHeld(ctx, p.epoch, &held)
	}, func(id object.InodeID) (*namespace.Result, error) { return nil, errDangling(id) })
}

// deleteHeld drops a name while it leads to an inode, which is held as it is until then.
func (n *Node) deleteHeld(ctx context.Context, epoch uint64, un *namespace.Unlink) (*namespace.Result, error) {
	return n.transact(ctx, plan{
		halves:  []half{{un.Inode.Partition(), namespace.Half{Hold: &namespace.Hold{Inode: un.Inode, Cond: un.Cond}}}},
		decider: un.Dir.Partition(),
		epoch:   epoch,
		decide:  func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Unlink: un} },
	})
}

func (n *Node) deleteMarker(ctx context.Context, p *place, c Conditions) (*namespace.Result, error) {
	dir, err := n.subdir(ctx, p.dir, p.name)
	if err != nil {
		return nil, err
	}
	if dir == 0 {
		return nil, errNoObject()
	}
	if cc := cond(c); !cc.Empty() {
		return nil, object.Errorf(object.KindNotSupported, "a directory cannot be deleted on a condition")
	}
	ctx = n.removing(ctx, p.bucket, p.key)
	r, err := n.rmdir(ctx, p.dir, p.name, dir, p.epoch, p.chain, false)
	if !object.IsKind(err, object.KindNotEmpty) {
		return r, err
	}
	return n.do(ctx, dir.Partition(), &namespace.Command{Epoch: p.epoch, Token: token(ctx), SetAttr: &namespace.SetAttr{Inode: dir, Unmark: true}})
}

// LinkObject makes newKey a hard link to the object.
func (n *Node) LinkObject(ctx context.Context, bucket, key, newBucket, newKey string) error {
	if err := n.checkDestination(ctx, key, newBucket, newKey, false); err != nil {
		return object.WithOp(err, "link", newBucket, newKey)
	}
	_, err := n.once(ctx, func(ctx context.Context) (*namespace.Result, error) {
		src, err := n.find(ctx, bucket, key, wantName)
		if err != nil {
			return nil, err
		}
		p, err := n.locate(ctx, newBucket, newKey)
		if err != nil {
			return nil, err
		}
		if p.isDir {
			return nil, object.Errorf(object.KindInvalid, "a link's key cannot end in \"/\"")
		}
		return n.withParents(ctx, &p, n.spread(), func() (*namespace.Result, error) {
			ctx = n.tellingName(ctx, p.dir, p.name, src.ino, object.TypeRegular)
			return n.link(ctx, src.ino, p.dir, p.name, p.epoch, false)
		})
	})
	return object.WithOp(err, "link", bucket, key)
}

// Copy makes newKey a copy that shares chunks and moves no data.
func (n *Node) Copy(ctx context.Context, bucket, key, newBucket, newKey string, o CopyOptions) (Object, error) {
	ino, err := n.copyObject(ctx, bucket, key, newBucket, newKey, o)
	if err != nil {
		return Object{}, object.WithOp(err, "copy", bucket, key)
	}
	return Object{Bucket: newBucket, Key: newKey, Inode: ino}, nil
}

// CopyOptions go with Copy.
type CopyOptions struct {
	Version     string     // of the source; "": what its key leads to
	SourceCond  Conditions // on the source, as it is when it is opened
	Cond        Conditions // on what newKey leads to
	Replace     bool       // take ContentType and Meta from here instead of the source
	ContentType string
	Meta        map[string]string
	Encryption  *Encryption // of the copy; nil: as its bucket says
	RawKey      bool        // as in PutOptions
	Reencrypt   bool        // with the cluster's current key, if the source has an older one
	// Unlock, where given, is asked for the key of a source, which may be one that the client keeps; nil: it takes none.
	Unlock func(*object.Inode) ([]byte, error)
	Seal   func(*object.Inode) // changes the record of the copy to be, where given
}

func (n *Node) copyObject(ctx context.Context, bucket, key, newBucket, newKey string, o CopyOptions) (_ *object.Inode, failed error) {
	ctx = because(ctx, eventCopy)
	if err := n.checkDestination(ctx, key, newBucket, newKey, o.RawKey); err != nil {
		return nil, err
	}
	if r, err := n.recalled(ctx); err != nil || r != nil {
		if err == nil {
			err = r.Err()
		}
		return inodeOf(r, err) // the source may be gone by now
	}
	r, err := n.OpenVersion(ctx, bucket, key, o.Version)
	if err != nil {
		return inodeOf(n.orKept(ctx, err))
	}
	defer r.Close()
	src := r.Inode()
	if err := o.SourceCond.check(src); err != nil {
		return nil, err
	}
	sameKey := bucket == newBucket && key == newKey
	if sameKey && o.Version == "" && o.Cond.Version == 0 { // what is written meanwhile is newer
		o.Cond.Version = src.Version
		defer func() {
			if object.IsKind(failed, object.KindPrecondition) && o.Cond.check(src) == nil {
				failed = object.Errorf(object.KindConflict, "the object was changed while it was copied over itself: try again")
			}
		}()
	}
	node, err := copyNode(src, newKey, o)
	if err != nil {
		return nil, err
	}
	if o.Unlock != nil {
		key, err := o.Unlock(src)
		if err == nil && key != nil {
			err = r.Unlock(key)
		}
		if err != nil {
			return nil, err
		}
	}
	var anew *anew
	if node.Type == object.TypeRegular {
		if anew, err = n.coverCopy(ctx, src, newBucket, o); err != nil {
			return nil, err
		}
	}
	if anew != nil {
		node.SSE, node.SHA256 = anew.cover.sse(), anew.cover.digest(node.SHA256)
	}
	if o.Seal != nil {
		o.Seal(&node)
	}
	if node.IsDir() {
		return n.putMarker(ctx, newBucket, newKey, PutOptions{Meta: node.Meta, Cond: o.Cond})
	}
	put := n.newCopyPut(ctx, node, o, sameKey)
	if anew != nil {
		return n.copyAnew(ctx, r, newBucket, newKey, put, anew.cover)
	}
	if sameKey && o.Version == "" && n.unified() {
		put.Origin = &namespace.Origin{Inode: src.ID, Content: src.Content}
	}
	res, err := n.once(ctx, func(ctx context.Context) (*namespace.Result, error) {
		p, err := n.locate(ctx, newBucket, newKey)
		if err != nil {
			return nil, err
		}
		return n.withParents(ctx, &p, src.ID.Partition(), func() (*namespace.Result, error) {
			body, err := n.share(ctx, []*Reader{r}, p.dir.Partition())
			if err != nil {
				return nil, err
			}
			return n.swapStaged(ctx, &p, putAt(put, &p, body))
		})
	})
	if err != nil {
		return nil, err
	}
	return res.Inode, nil
}

// copyNode is the record of a copy. The key of a directory is an empty object, so one can be copied
// to and from an empty file.
func copyNode(src *object.Inode, newKey string, o CopyOptions) (node object.Inode, err error) {
	switch toDir := strings.HasSuffix(newKey, "/"); {
	case src.Type != object.TypeRegular && src.Type != object.TypeSymlink && !src.IsDir():
		return node, object.Errorf(object.KindInvalid, "a device, FIFO or socket cannot be copied")
	case toDir && src.ContentLength() > 0:
		return node, object.Errorf(object.KindInvalid, "a key that ends in \"/\" is a directory: only an empty object can be copied to it")
	case toDir:
		node = newInode(object.TypeDirectory, NewNode{Xattrs: maps.Clone(src.Xattrs)})
	case src.IsDir():
		node = newInode(object.TypeRegular, NewNode{Mode: 0o644})
	default: // ETag and encryption are of the content, which is the same
		node = newInode(src.Type, NewNode{Mode: src.Mode, UID: src.UID, GID: src.GID, Target: src.Target, Xattrs: maps.Clone(src.Xattrs), ETag: src.ETagValue})
		node.SHA256, node.SSE = src.SHA256, src.SSE
	}
	if node.ContentType, node.Meta = src.ContentType, src.Meta; o.Replace {
		node.ContentType, node.Meta = o.ContentType, o.Meta
	}
	if node.IsDir() && node.Meta == nil {
		node.Meta = map[string]string{} // it replaces what the directory has
	}
	return node, nil
}

// check judges conditions here, for reads and the source of a copy.
func (c Conditions) check(i *object.Inode) error {
	cc := cond(c)
	if err := cc.Check(i); err != nil {
		return err
	}
	if !c.IfModifiedSince.IsZero() && i.LastModified()/int64(time.Second) <= c.IfModifiedSince.Unix() {
		return object.Errorf(object.KindPrecondition, "the source was not modified since")
	}
	return nil
}
