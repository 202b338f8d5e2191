package mirror

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// create applies an operation that writes a file or a noncurrent version.
func (a *applier) create(ctx context.Context, o *op) error {
	for _, p := range o.Pieces {
		if sum := sha256.Sum256(p.Data); len(p.Data) > 0 && !bytes.Equal(sum[:], p.SHA256) {
			return object.Errorf(object.KindDigest, "the %d bytes at offset %d do not have their checksum", p.Length, p.Offset)
		}
	}
	open := a.openFile
	if isVersion(o.Key) {
		open = a.openVersion
	}
	file, err := open(ctx, o)
	if err != nil || file == 0 {
		return err
	}
	if err = a.write(ctx, file, o.Pieces); err == nil && o.Finish {
		err = a.imprint(ctx, file, o.Attr)
	}
	return err
}

// wholeContent returns the only piece of a new file that one entry can create, or nil if it has no data.
func (o *op) wholeContent() (_ *piece, ok bool) {
	if o.Open != openNew || !o.Finish || len(o.Pieces) > 1 {
		return nil, false
	}
	if len(o.Pieces) == 0 {
		return nil, true
	}
	p := &o.Pieces[0]
	return p, o.Attr.Type == object.TypeRegular && p.Offset == 0 && len(p.Data) > 0 && p.Length == o.Attr.Size
}

// openFile returns an operation's file, which then has its name and its size. It returns 0 if one entry
// has done all of the operation.
func (a *applier) openFile(ctx context.Context, o *op) (file object.InodeID, _ error) {
	dir, name, err := a.parent(ctx, o.Key)
	if err != nil {
		return 0, err
	}
	if whole, ok := o.wholeContent(); ok {
		_, err := a.put(ctx, dir, name, o, whole)
		return 0, err
	}
	switch o.Open {
	case openAgain:
		return a.lookup(ctx, dir, name)
	case openNew:
		return a.put(ctx, dir, name, o, nil)
	case openExisting:
		file, err = a.lookup(ctx, dir, name)
	case openCopy:
		file, err = a.put(ctx, dir, name, o, nil)
	default:
		file, err = a.linkStashed(ctx, o, dir, name)
	}
	if err != nil {
		return 0, err
	}
	return file, a.resize(ctx, file, o)
}

// resize gives a file that has begun with other content the size of an operation.
func (a *applier) resize(ctx context.Context, file object.InodeID, o *op) error {
	if o.Attr.Type != object.TypeRegular {
		return nil
	}
	n, err := a.Coord.GetAttr(ctx, file)
	if err == nil && n.Size != o.Attr.Size {
		_, err = a.Files.SetAttr(ctx, txn.Mutation{}, file, types.SetAttr{Size: &o.Attr.Size})
	}
	return err
}

func (a *applier) lookup(ctx context.Context, dir object.InodeID, name string) (object.InodeID, error) {
	e, _, err := a.Paths.Entries(ctx, dir, name)
	if e == nil && err == nil {
		err = errLacksFile()
	}
	if err != nil {
		return 0, err
	}
	return e.Inode, nil
}

func errLacksFile() error {
	return object.Errorf(object.KindCorrupt, "it lacks the file that the source has changed: compare both with \"bucketdb mirror verify\"")
}

// put creates a file with an operation's attributes. Its content is whole, that of o.Shared, or a hole.
func (a *applier) put(ctx context.Context, dir object.InodeID, name string, o *op, whole *piece) (file object.InodeID, _ error) {
	s, err := a.putStep(ctx, o, whole)
	if err != nil {
		return 0, err
	}
	if s.Put.Origin, err = a.predecessor(ctx, o, s.Put.Node.SSE); err != nil {
		return 0, err
	}
	s.Put.Dir, s.Put.Name, s.Location = dir, name, a.locate(dir, name)
	r, err := a.Files.Pipeline.Do(ctx, txn.Mutation{}, s)
	if err != nil {
		return 0, err
	}
	return r.Inode.ID, nil
}

// predecessor returns the file that an operation replaces by a copy with an encryption, if its versions are
// then to be charged as those of the copy, or else nil.
func (a *applier) predecessor(ctx context.Context, o *op, sse *object.SSE) (*namespace.Origin, error) {
	if o.Open != openCopy || !a.m.Next.History {
		return nil, nil
	}
	was, err := a.findInBase(ctx, o)
	if err != nil || isEncryptedByCopy(was, sse) {
		return nil, err
	}
	n, err := a.Coord.GetAttr(ctx, was.ID)
	if err != nil || n.Previous == 0 || n.Version != was.Version || n.Nlink != 1 {
		return nil, types.IgnoreStale(err)
	}
	return &namespace.Origin{Inode: n.ID, Content: n.Content}, nil
}

// isEncryptedByCopy reports whether a copy with an encryption stores a file's bytes again, and so shares none.
func isEncryptedByCopy(file *object.Inode, sse *object.SSE) bool {
	return sse != nil && file.SSE == nil
}

// putStep returns the step of put, without its place.
func (a *applier) putStep(ctx context.Context, o *op, whole *piece) (s pipeline.Step, err error) {
	put := namespace.Put{Node: o.Attr.inode(), Exclusive: o.Open == openLinked}
	put.Node.Ctime = cmp.Or(put.Node.Ctime, a.Cluster.Now().UnixNano())
	if _, complete := o.wholeContent(); !complete { // a rollback must not take it for the file that it replaces
		put.Node.ETagValue, put.Node.SHA256 = "", nil
	}
	var cipher *content.Cipher
	if o.Attr.Type == object.TypeRegular {
		if cipher, err = a.cipher(ctx, o.Attr, whole); err != nil {
			return s, err
		}
		put.Node.SSE, put.Body = cipher.SSE(), namespace.Body{Size: o.Attr.Size, Content: types.NewContentID()}
	}
	switch s.Put = &put; {
	case whole != nil:
		s.Body = &pipeline.Body{Data: content.Verified(bytes.NewReader(whole.Data), [sha256.Size]byte(whole.SHA256)), Size: whole.Length,
			Limit: object.MaxFileSize, Reencryption: &encryption.Reencryption{Cipher: cipher},
			Describe: func(*content.Received) {}} // it keeps the source's ETag
	case o.Shared != "":
		s.Body = &pipeline.Body{Share: func(ctx context.Context, dir object.InodeID) (namespace.Body, error) {
			return a.share(ctx, o, dir, cipher)
		}}
	}
	return s, nil
}

// cipher returns the cipher for a new file, or nil. whole is its content, or nil.
func (a *applier) cipher(ctx context.Context, attr *attributes, whole *piece) (*content.Cipher, error) {
	isCustomers := attr.Version != nil && len(attr.Version.KeyCheck) > 0
	switch {
	case whole != nil && isCustomers != (whole.Cipher != nil):
		return nil, errCiphertext()
	case isCustomers:
		return content.Encrypted(&object.SSE{Check: attr.Version.KeyCheck}, cmp.Or(whole, &piece{}).Cipher), nil
	case a.Cluster.Encrypts(a.m.Bucket): // the request has confirmed the settings
		return a.Content.ClusterCipher()
	case attr.Encrypted:
		return a.Encryption.ForObject(ctx, a.m.Name, &types.Encryption{})
	}
	return nil, nil
}

// share stages the content of o.Shared for a new file in dir.
func (a *applier) share(ctx context.Context, o *op, dir object.InodeID, c *content.Cipher) (body namespace.Body, _ error) {
	r, err := a.openShared(ctx, o, c.SSE())
	if err != nil {
		return body, err
	}
	defer r.Close()
	if isEncryptedByCopy(r.Inode(), c.SSE()) {
		return a.Content.Reencrypt(ctx, r, dir, c)
	}
	return a.Content.Share(ctx, []*content.Reader{r}, dir.Partition())
}

// openShared returns a reader of o.Shared, for a new file with an encryption.
func (a *applier) openShared(ctx context.Context, o *op, sse *object.SSE) (*content.Reader, error) {
	find, open := a.findSuccessor, a.openLive
	if o.Open == openCopy {
		find, open = a.findInBase, a.base.OpenInode
	}
	n, err := find(ctx, o)
	if err != nil {
		return nil, err
	}
	if n.Type != object.TypeRegular || n.SSE.Customer() != sse.Customer() {
		return nil, badMessage("%s has no content to share", quoteKey(o.Shared))
	}
	return open(ctx, n)
}

func (a *applier) findInBase(ctx context.Context, o *op) (*object.Inode, error) {
	n, _, err := a.base.Find(ctx, o.Shared)
	return n, err
}

func (a *applier) openLive(ctx context.Context, n *object.Inode) (*content.Reader, error) {
	return a.Content.OpenInode(ctx, n.ID)
}

// write writes pieces, which do not overlap, in place.
func (a *applier) write(ctx context.Context, file object.InodeID, pieces []piece) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(applyWorkers)
	for _, p := range pieces {
		g.Go(func() (err error) {
			switch {
			case len(p.Data) == 0:
				_, err = a.Files.Punch(ctx, txn.Mutation{}, file, p.Offset, p.Length, false)
			case p.Cipher != nil:
				err = a.writeCiphertext(ctx, file, p)
			default:
				_, _, err = a.Files.Write(ctx, txn.Mutation{}, file, p.Offset, bytes.NewReader(p.Data), types.WriteOptions{Size: p.Length})
			}
			return err
		})
	}
	return g.Wait()
}

// writeCiphertext writes a piece of an SSE-C object.
func (a *applier) writeCiphertext(ctx context.Context, file object.InodeID, p piece) error {
	n, err := a.Coord.GetAttr(ctx, file)
	if err != nil || !n.SSE.Customer() {
		return cmp.Or(err, errCiphertext())
	}
	body := a.Files.WriteBody(bytes.NewReader(p.Data), p.Length)
	body.Reencryption = &encryption.Reencryption{Cipher: content.Encrypted(n.SSE, p.Cipher)}
	write := &pipeline.Change{Inode: file, Splice: &namespace.Splice{Inode: file, Offset: p.Offset, Content: types.NewContentID()}}
	_, err = a.Files.Pipeline.Do(ctx, txn.Mutation{}, pipeline.Step{Change: write, Body: body})
	return err
}

func errCiphertext() error { return badMessage("an SSE-C object, and nothing else, has ciphertext") }
