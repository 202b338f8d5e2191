package fs_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// nodeClient is the REST client of a realNode. It counts its calls and passes them through the test's
// hooks. Calls with the same purpose share a name, such as "write" for Write and WriteRanges.
type nodeClient struct {
	cluster.REST
	*realNode
}

// hookContext hides a mount's token and holder, so that a hook's own calls are another client's.
type hookContext struct{ context.Context }

func (c hookContext) Value(key any) any {
	if key == (elsewhere{}) {
		return c.Context.Value(key)
	}
	return nil
}

// begin counts a call, and runs the hook that may fail it.
func (n *realNode) begin(ctx context.Context, op string) (err error) {
	var before hook
	if n.locked(func() { n.calls[op]++; before = n.before }); before != nil {
		err = before(hookContext{ctx}, op)
	}
	if object.IsKind(err, object.KindUnavailable) { // a client cannot tell how far it got
		markIndeterminate(ctx)
	}
	if err == nil && op == "draft" && n.noDrafts.Load() {
		return &object.Error{Kind: object.KindNoSpace}
	}
	return err
}

// end runs the hook that may lose the response to a call, unless that has failed with err.
func (n *realNode) end(ctx context.Context, op string, err error) error {
	var after hook
	if n.locked(func() { after = n.after }); after != nil && err == nil {
		if err = after(hookContext{ctx}, op); err != nil {
			markIndeterminate(ctx)
		}
	}
	return err
}

// nodeToken is an idempotency token that also knows of the responses that hooks have lost.
type nodeToken struct {
	fs.Kept
	*realNode
	indeterminate atomic.Bool
}

type tokenKey struct{}

func markIndeterminate(ctx context.Context) {
	if k, ok := ctx.Value(tokenKey{}).(*nodeToken); ok {
		k.indeterminate.Store(true)
	}
}

func (c nodeClient) Keep(ctx context.Context) (context.Context, fs.Kept) {
	ctx, kept := c.REST.Keep(ctx)
	k := &nodeToken{Kept: kept, realNode: c.realNode}
	c.tokens.Add(1)
	return context.WithValue(ctx, tokenKey{}, k), k
}

func (k *nodeToken) Unheard() bool { return k.indeterminate.Load() || k.Kept.Unheard() }
func (k *nodeToken) Done()         { k.Kept.Done(); k.tokens.Add(-1) }

func (k *nodeToken) Settle(ctx context.Context, ino object.InodeID) (n *object.Inode, at int64, happened bool, err error) {
	if err = k.begin(ctx, "settle"); err == nil {
		n, at, happened, err = k.Kept.Settle(ctx, ino)
	}
	return n, at, happened, err
}

func (c nodeClient) Lookup(ctx context.Context, dir object.InodeID, name string) (n *object.Inode, err error) {
	if err = c.begin(ctx, "lookup"); err == nil {
		n, err = c.REST.Lookup(ctx, dir, name)
	}
	return n, err
}

func (c nodeClient) GetAttr(ctx context.Context, ino object.InodeID) (n *object.Inode, err error) {
	if err = c.begin(ctx, "getattr"); err == nil {
		n, err = c.REST.GetAttr(ctx, ino)
	}
	return n, err
}

func (c nodeClient) GetRoom(ctx context.Context, ino object.InodeID) (n *object.Inode, err error) {
	if err = c.begin(ctx, "getattr"); err == nil {
		n, err = c.REST.GetRoom(ctx, ino)
	}
	return n, err
}

func (c nodeClient) ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) (entries []object.DirEntry, next string, err error) {
	if err = c.begin(ctx, "readdir"); err == nil {
		entries, next, err = c.REST.ReadDir(ctx, dir, cursor, limit, plus)
	}
	return entries, next, err
}

func (c nodeClient) Delegate(ctx context.Context, dir object.InodeID, seq uint64, cursor string, limit int) (page *api.DelegatedPage, err error) {
	if err = c.begin(ctx, "readdir"); err == nil {
		page, err = c.REST.Delegate(ctx, dir, seq, cursor, limit)
	}
	return page, err
}

func (c nodeClient) DelegateEach(ctx context.Context, dirs []object.InodeID, seq uint64, limit int) (pages []*api.DelegatedPage, err error) {
	if err = c.begin(ctx, "readdir"); err == nil {
		pages, err = c.REST.DelegateEach(ctx, dirs, seq, limit)
	}
	return pages, err
}

func (c nodeClient) ReadRange(ctx context.Context, ino object.InodeID, off int64, dst []byte, version uint64) (n int, err error) {
	if err = c.begin(ctx, "read"); err == nil {
		n, err = c.REST.ReadRange(ctx, ino, off, dst, version)
	}
	return n, err
}

func (c nodeClient) StatFS(ctx context.Context, ino object.InodeID) (u api.Usage, err error) {
	if err = c.begin(ctx, "statfs"); err == nil {
		u, err = c.REST.StatFS(ctx, ino)
	}
	return u, err
}

func (c nodeClient) Make(ctx context.Context, dir object.InodeID, name string, node api.NewNode) (n, parent *object.Inode, err error) {
	if err = c.begin(ctx, "create"); err == nil {
		n, parent, err = c.REST.Make(ctx, dir, name, node)
	}
	return n, parent, err
}

func (c nodeClient) CreateDelegated(ctx context.Context, dir object.InodeID, name string, in api.DelegatedCreate, content []byte) (out *api.DelegatedCreated, err error) {
	if err = c.begin(ctx, "create"); err == nil {
		out, err = c.REST.CreateDelegated(ctx, dir, name, in, content)
	}
	return out, err
}

func (c nodeClient) Link(ctx context.Context, ino, dir object.InodeID, name string) (n *object.Inode, err error) {
	if err = c.begin(ctx, "link"); err == nil {
		n, err = c.REST.Link(ctx, ino, dir, name)
	}
	return n, err
}

func (c nodeClient) Remove(ctx context.Context, dir object.InodeID, name string) (parent *object.Inode, err error) {
	if err = c.begin(ctx, "unlink"); err == nil {
		parent, err = c.REST.Remove(ctx, dir, name)
	}
	return parent, err
}

func (c nodeClient) Rmdir(ctx context.Context, dir object.InodeID, name string) (err error) {
	if err = c.begin(ctx, "rmdir"); err == nil {
		err = c.REST.Rmdir(ctx, dir, name)
	}
	return err
}

func (c nodeClient) Rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string, f api.RenameFlags) error {
	_, err := c.RenameAndStat(ctx, object.Spot{Dir: dir, Name: name}, object.Spot{Dir: newDir, Name: newName}, f)
	return err
}

func (c nodeClient) RenameAndStat(ctx context.Context, from, to object.Spot, f api.RenameFlags) (out *api.Renamed, err error) {
	if err = c.begin(ctx, "rename"); err == nil {
		out, err = c.REST.RenameAndStat(ctx, from, to, f)
	}
	return out, err
}

func (c nodeClient) SetAttr(ctx context.Context, ino object.InodeID, a api.SetAttr) (n *object.Inode, err error) {
	if err = c.begin(ctx, "setattr"); err == nil {
		n, err = c.REST.SetAttr(ctx, ino, a)
	}
	if err = c.end(ctx, "setattr", err); err != nil {
		return nil, err
	}
	return n, nil
}

func (c nodeClient) SetXattr(ctx context.Context, ino object.InodeID, name string, value []byte, create, replace bool) (err error) {
	if err = c.begin(ctx, "setxattr"); err == nil {
		err = c.REST.SetXattr(ctx, ino, name, value, create, replace)
	}
	return err
}

func (c nodeClient) Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o api.WriteOptions) (n *object.Inode, at int64, err error) {
	if err = c.begin(ctx, "write"); err == nil {
		n, at, err = c.REST.Write(ctx, ino, off, body, o)
	}
	if err = c.end(ctx, "write", err); err != nil {
		return nil, 0, err
	}
	return n, at, nil
}

func (c nodeClient) WriteRanges(ctx context.Context, ino object.InodeID, ranges []api.Range, data []byte, a api.SetAttr) (n *object.Inode, previous uint64, err error) {
	if err = c.begin(ctx, "write"); err == nil {
		n, previous, err = c.REST.WriteRanges(ctx, ino, ranges, data, a)
	}
	if err = c.end(ctx, "write", err); err != nil {
		return nil, 0, err
	}
	return n, previous, nil
}

func (c nodeClient) Punch(ctx context.Context, ino object.InodeID, off, length int64, grow bool) (n *object.Inode, err error) {
	if err = c.begin(ctx, "punch"); err == nil {
		n, err = c.REST.Punch(ctx, ino, off, length, grow)
	}
	return n, err
}

func (c nodeClient) PunchRanges(ctx context.Context, ino object.InodeID, ranges []api.Range) (n *object.Inode, previous uint64, err error) {
	if err = c.begin(ctx, "punch"); err == nil {
		n, previous, err = c.REST.PunchRanges(ctx, ino, ranges)
	}
	return n, previous, err
}

func (c nodeClient) CopyRange(ctx context.Context, src object.InodeID, srcOff int64, dst object.InodeID, dstOff, length int64) (n *object.Inode, copied int64, err error) {
	if err = c.begin(ctx, "copy"); err == nil {
		n, copied, err = c.REST.CopyRange(ctx, src, srcOff, dst, dstOff, length)
	}
	return n, copied, err
}

func (c nodeClient) Publish(ctx context.Context, ino object.InodeID, p api.Publish) (n *object.Inode, err error) {
	if err = c.begin(ctx, "publish"); err == nil {
		n, err = c.REST.Publish(ctx, ino, p)
	}
	if err = c.end(ctx, "publish", err); err != nil {
		return nil, err
	}
	return n, nil
}

func (c nodeClient) Draft(ctx context.Context, ino object.InodeID) (n *object.Inode, err error) {
	if err = c.begin(ctx, "draft"); err == nil {
		n, err = c.REST.Draft(ctx, ino)
	}
	if err == nil {
		c.locked(func() { c.drafts = append(c.drafts, n.ID) })
	}
	return n, err
}

func (c nodeClient) OpenLease(ctx context.Context) (d time.Duration, err error) {
	if err = c.begin(ctx, "open lease"); err == nil {
		d, err = c.REST.OpenLease(ctx)
	}
	return cmp.Or(time.Duration(c.toldLease.Load()), d), err
}

func (c nodeClient) RenewLease(ctx context.Context) (d time.Duration, err error) {
	if err = c.begin(ctx, "renew lease"); err == nil {
		d, err = c.REST.RenewLease(ctx)
	}
	return d, err
}

func (c nodeClient) CloseLease(ctx context.Context) (err error) {
	if err = c.begin(ctx, "close lease"); err == nil {
		err = c.REST.CloseLease(ctx)
	}
	return err
}

func (c nodeClient) Open(ctx context.Context, ino object.InodeID, most int, known uint64) (n *object.Inode, content []byte, err error) {
	if err = c.begin(ctx, "open"); err == nil {
		n, content, err = c.REST.Open(ctx, ino, most, known)
	}
	if content != nil {
		c.locked(func() { c.calls["content"]++ })
	}
	return n, content, err
}

func (c nodeClient) Endpoint() (name string) {
	c.locked(func() { name = fmt.Sprint(c.REST.Endpoint(), "#", c.failovers) })
	return name
}

func (c nodeClient) Hold(ctx context.Context, inos []object.InodeID) (err error) {
	if err = c.begin(ctx, "hold"); err == nil {
		err = c.REST.Hold(ctx, inos)
	}
	for i := 0; err == nil && i < len(inos); i++ {
		c.locked(func() { c.held[inos[i]] = true })
	}
	return err
}

func (c nodeClient) Release(ctx context.Context, inos []object.InodeID) (err error) {
	if err = c.begin(ctx, "release"); err == nil {
		err = c.REST.Release(ctx, inos)
	}
	for i := 0; err == nil && i < len(inos); i++ {
		c.locked(func() { delete(c.held, inos[i]) })
	}
	return err
}

type nodeLocking struct {
	fs.Locking
	*realNode
}

func (c nodeClient) Locking(ino object.InodeID, l object.Lock) fs.Locking {
	c.locked(func() { c.lastLock, c.lastLocked = l, ino })
	return nodeLocking{c.REST.Locking(ino, l), c.realNode}
}

func (l nodeLocking) Try(ctx context.Context) (granted bool, conflict *object.Lock, err error) {
	if err = l.begin(ctx, "lock"); err == nil {
		granted, conflict, err = l.Locking.Try(ctx)
	}
	if err = l.end(ctx, "lock", err); err != nil {
		return false, nil, err
	}
	return granted, conflict, nil
}

func (l nodeLocking) Wait(ctx context.Context) (granted bool, err error) {
	if err = l.begin(ctx, "lock"); err == nil {
		granted, err = l.Locking.Wait(ctx)
	}
	return granted, err
}

func (l nodeLocking) Unlock(ctx context.Context) (err error) {
	if err = l.begin(ctx, "unlock"); err == nil {
		err = l.Locking.Unlock(ctx)
	}
	return err
}

func (l nodeLocking) Cancel(ctx context.Context) (happened bool, err error) {
	if err = l.begin(ctx, "cancel lock"); err == nil {
		happened, err = l.Locking.Cancel(ctx)
	}
	return happened, err
}
