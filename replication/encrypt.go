package replication

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/sse"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Bodies are encrypted where they are cut into chunks, and decrypted where extents are read; what lies between knows
// ciphertext alone. DESIGN.md, "Encryption", has the argument.

// Encryption is what a request asks of a content that it stores.
type Encryption struct {
	// Key is the client's own, of sse.KeySize bytes, which is needed again whenever the content is read; nil: the cluster's.
	Key []byte
}

// cover is what a new content is encrypted with; nil: it is not.
type cover struct {
	key  sse.Key
	mark *object.SSE // of the file's record
}

func (c *cover) sse() *object.SSE {
	if c == nil {
		return nil
	}
	return c.mark
}

// digest is what may be kept of the SHA-256 of a content: it tells who guesses it that the guess is right.
func (c *cover) digest(sum []byte) []byte {
	if c.sse().Customer() {
		return nil
	}
	return sum
}

// customer is the cover of a client's key, for a content that begins.
func customer(key []byte) *cover {
	k := sse.Key{Bytes: key}
	return &cover{k, k.Lock()}
}

// ours is the cover of the cluster's current key.
func (n *Node) ours() (*cover, error) {
	k, err := n.keys.Current()
	if err != nil {
		return nil, err
	}
	return &cover{k, &object.SSE{}}, nil
}

// asked is the cover that a request wants, once all nodes can read it.
func (n *Node) asked(ctx context.Context, e *Encryption) (*cover, error) {
	if e.Key != nil && len(e.Key) != sse.KeySize {
		return nil, object.Errorf(object.KindInvalid, "the encryption key has %d bytes: give %d", len(e.Key), sse.KeySize)
	}
	if e.Key == nil {
		if _, err := n.keys.Current(); err != nil {
			return nil, err
		}
	}
	if s := n.state.Load(); s == nil || !s.Encrypts(0) {
		if e.Key == nil {
			if err := n.sameKey(ctx); err != nil {
				return nil, err
			}
		}
		if err := n.encrypts(withoutToken(ctx), 0, false); err != nil {
			return nil, err
		}
	}
	if e.Key != nil {
		return customer(e.Key), nil
	}
	return n.ours()
}

// coverIn is the cover of what is written to a file, or made in a directory. It costs nothing while the cluster has no encrypted bucket.
func (n *Node) coverIn(ctx context.Context, id object.InodeID) (*cover, error) {
	if s := n.state.Load(); s == nil || !s.Encrypts(0) {
		return nil, nil
	}
	i, err := n.GetAttr(ctx, id)
	if err != nil {
		return nil, unlessStale(err) // who writes to it hears of that
	}
	return n.coverOf(i)
}

// notCustomers refuses to cut a file whose client keeps the key: it would be a door through which one can destroy, and not write.
func (n *Node) notCustomers(ctx context.Context, id object.InodeID) error {
	if s := n.state.Load(); s == nil || !s.Encrypts(0) {
		return nil
	}
	i, err := n.GetAttr(ctx, id)
	if err == nil && i.SSE.Customer() {
		return errCustomer()
	}
	return unlessStale(err)
}

func (n *Node) coverOf(i *object.Inode) (*cover, error) {
	switch {
	case i.SSE.Customer():
		return nil, errCustomer()
	case i.SSE != nil, n.state.Load().Encrypts(i.Home()) && i.Home() != 0:
		return n.ours()
	}
	return nil, nil
}

// coverAt is the cover of an object that a request puts into a bucket.
func (n *Node) coverAt(ctx context.Context, bucket string, e *Encryption) (*cover, error) {
	if e != nil {
		return n.asked(ctx, e)
	}
	if s := n.state.Load(); s == nil || !s.Encrypts(0) {
		return nil, nil
	}
	_, root, err := n.root(ctx, bucket)
	if err != nil || !n.state.Load().Encrypts(root) {
		return nil, err
	}
	return n.ours()
}

func errCustomer() error {
	return object.Errorf(object.KindPermission, "the object is encrypted with a key that its owner gives with each request (SSE-C): read and replace it through S3, with that key")
}

func errOtherKey() error {
	return object.Errorf(object.KindPermission, "the object was not encrypted with this key")
}

// Encrypts reports whether what is written in a bucket is encrypted, as this node knows it.
func (n *Node) Encrypts(root object.InodeID) bool {
	s := n.state.Load()
	return s != nil && s.Encrypts(root)
}

// SetEncryption has what is written in a bucket from now on encrypted, through whichever door, or no longer. What is there stays as it is.
func (n *Node) SetEncryption(ctx context.Context, bucket string, on bool) error {
	b, err := n.Bucket(ctx, bucket)
	if err == nil && on {
		if _, err = n.keys.Current(); err == nil {
			err = n.sameKey(ctx)
		}
	}
	if err == nil {
		err = n.encrypts(ctx, b.Root, !on)
	}
	return object.WithOp(err, "set encryption", bucket, "")
}

// sameKey refuses to begin while a node that answers lacks the current key: what is written would be three copies that one machine can read.
func (n *Node) sameKey(ctx context.Context) error {
	s := n.state.Load()
	if s == nil {
		return nil
	}
	prints := n.keys.Prints()
	for id, h := range n.askMembers(ctx, s) {
		if h.err == nil && len(prints) > 0 && !slices.Contains(h.Keys, prints[0]) {
			return errOtherKeys(id, prints[0])
		}
	}
	return nil
}

func errOtherKeys(node, print string) error {
	id, _, _ := strings.Cut(print, ":")
	return object.Errorf(object.KindConflict, "node %s does not have the encryption key %s that this one has: give the same file to all nodes (--encryption-key-file)", node, id)
}

// encrypts sets that of a bucket, or lets clients ask for encryption (bucket 0), and waits until nobody goes by what was before.
func (n *Node) encrypts(ctx context.Context, root object.InodeID, off bool) error {
	err := n.steer(ctx, "set encryption", &control.Command{SetEncryption: &control.SetEncryption{Bucket: root, Off: off}})
	if err == nil {
		err = n.awaitState(ctx, func(s *control.State) bool { return s.Encrypts(root) == !off })
	}
	if err == nil {
		err = n.awaitOthers(ctx)
	}
	return err
}

// dropEncryption forgets that of a bucket that is gone.
func (n *Node) dropEncryption(ctx context.Context, root object.InodeID) {
	if root != 0 && n.Encrypts(root) {
		err := n.steer(withoutToken(ctx), "drop encryption", &control.Command{SetEncryption: &control.SetEncryption{Bucket: root, Off: true}})
		n.logged("the encryption of a bucket that was deleted", err)
	}
}

// Unlock gives a reader the key of a content that its client keeps. KindPermission: it is another one.
func (r *Reader) Unlock(key []byte) error {
	k := sse.Key{Bytes: key}
	if !r.inode.SSE.Customer() || !k.Opens(r.inode.SSE) {
		return errOtherKey()
	}
	r.key = &k
	return nil
}

// decrypt makes b, which lies in an extent behind skip bytes, what was written.
func (r *Reader) decrypt(e *object.Extent, skip int64, b []byte) error {
	c := e.Cipher
	if c == nil {
		return nil
	}
	k, err := sse.Key{}, error(nil)
	switch {
	case c.Key != "":
		k, err = r.n.keys.For(c)
	case r.key == nil || !r.key.Fits(c):
		err = errCustomer()
	default:
		k = *r.key
	}
	if err == nil {
		k.Stream(c, e.ChunkOffset+skip).Apply(b)
	}
	return err
}

// pipe is a reader's whole content as a body; stop ends it, whoever reads on.
func (r *Reader) pipe(ctx context.Context) (body io.Reader, stop func()) {
	pr, pw := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		pw.CloseWithError(r.WriteRange(ctx, pw, 0, r.inode.Size))
	}()
	return pr, func() { pr.Close(); <-done }
}

// coverPart is the cover of a part of an upload, which was begun with s.
func (n *Node) coverPart(s *object.SSE, key []byte) (*cover, error) {
	k := sse.Key{Bytes: key}
	switch {
	case s == nil:
		return nil, nil
	case !s.Customer():
		return n.ours()
	case key == nil:
		return nil, errCustomer()
	case !k.Opens(s):
		return nil, errOtherKey()
	}
	return &cover{k, s}, nil
}

// anew is a copy that cannot share its source's data.
type anew struct{ cover *cover }

// coverCopy tells whether a copy has to be written anew, and how; nil: it shares what its source has.
func (n *Node) coverCopy(ctx context.Context, src *object.Inode, bucket string, o CopyOptions) (*anew, error) {
	c, err := n.coverAt(ctx, bucket, o.Encryption)
	if err != nil || c == nil && !src.SSE.Customer() || c != nil && !c.mark.Customer() && src.SSE != nil && !src.SSE.Customer() && !o.Reencrypt {
		return nil, err
	}
	return &anew{c}, nil
}

// copyAnew stores what a reader has as another object.
func (n *Node) copyAnew(ctx context.Context, r *Reader, bucket, key string, put namespace.Put, c *cover) (*object.Inode, error) {
	p, err := n.locate(ctx, bucket, key)
	if err != nil {
		return nil, err
	}
	owner := n.spread()
	if p.found() {
		owner = p.dir.Partition()
	}
	if err := n.room(ctx, n.putting(&p, r.inode.Size)); err != nil {
		return nil, err
	}
	body, stop := r.pipe(ctx)
	defer stop()
	rc, err := n.receive(ctx, owner, p.dir, body, r.inode.Size, object.MaxFileSize, c)
	if err != nil {
		return nil, err
	}
	return n.commitObject(ctx, bucket, key, rc, put)
}

// copyBytes is a step of CopyRange whose data cannot be shared.
func (n *Node) copyBytes(ctx context.Context, r *Reader, from int64, dst object.InodeID, to, length int64) (*object.Inode, int64, error) {
	var b bytes.Buffer
	if err := r.WriteRange(ctx, &b, from, length); err != nil {
		return nil, 0, err
	}
	i, _, err := n.Write(ctx, dst, to, &b, WriteOptions{Size: length})
	return i, length, err
}

// moveCipher puts the ciphertext of an extent into a chunk of the file's scheme. It takes no key.
func (n *Node) moveCipher(ctx context.Context, r *Reader, e object.Extent) error {
	if err := n.moves.rewrite.Wait(ctx, max(e.Length, rewriteLeast)); err != nil {
		return err
	}
	plain := e
	plain.Cipher = nil
	var b bytes.Buffer
	p := newReadPipe(ctx, r, &b)
	if err := p.close(p.extent(plain)); err != nil {
		return err
	}
	rc, err := n.receive(ctx, r.part.id, r.inode.ID, &b, e.Length, e.Length, nil)
	if err != nil {
		return err
	}
	list := packed([]namespace.Piece{{From: e.Offset, To: e.End()}}, e.Offset, &rc.body)
	for i := range list {
		c := *e.Cipher
		c.From += e.ChunkOffset + list[i].Offset
		list[i].Cipher = &c
	}
	return n.replaceExtents(ctx, r, e.Offset, e.End(), rc, list)
}
