package pipeline

import (
	"cmp"
	"context"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxReceiving bounds the bodies of one request whose chunks are written at once.
const maxReceiving = 8

// Body is the content of a Put of a regular file, or of a splice. Without Data and Share, the file is empty.
type Body struct {
	// Data has Size bytes, or up to Limit if Size is -1.
	Data        io.Reader
	Size, Limit int64
	// Sparse, if set, says where those bytes are in a file with holes.
	Sparse *content.Sparse
	// Successor, which needs Sparse, is a file whose bytes a noncurrent version shares where they are equal.
	Successor *content.Reader
	// Encryption is what a request by key asks for. Reencryption takes its place in a copy.
	Encryption   *types.Encryption
	Reencryption *encryption.Reencryption
	// Describe completes the step's Put once Data is stored. If it is nil, the file is described as a write
	// would: its ETag is its MD5.
	Describe func(*content.Received)

	// Share stages existing chunks for a directory or fragment, in each attempt. A missing directory is
	// created in the partition Near.
	Share func(ctx context.Context, dir object.InodeID) (namespace.Body, error)
	Near  object.PartitionID
	// Parts means that the chunks are those of an upload, which ends afterwards.
	Parts bool
	// Counted is what those parts and their upload take of the bucket's allowance.
	Counted namespace.Usage

	received *content.Received
	// stored and failure are the outcome of StoreLogged.
	stored  bool
	failure error
}

// store makes the bodies durable. After an error it has left none behind.
func (p *Pipeline) store(ctx context.Context, mut txn.Mutation, req Request) (err error) {
	var g errgroup.Group
	g.SetLimit(maxReceiving)
	ciphers := map[object.InodeID]*content.Cipher{}
	for i := 0; i < len(req.Steps) && err == nil; i++ {
		s := &req.Steps[i]
		if s.Body == nil || s.Body.Share != nil {
			continue
		}
		var c *content.Cipher
		switch c, err = p.cipherFor(ctx, s, ciphers); {
		case err != nil:
		case len(req.Steps) == 1:
			err = p.receive(ctx, mut, s, c)
		default:
			g.Go(func() error { return p.receive(ctx, mut, s, c) })
		}
	}
	if err = cmp.Or(err, g.Wait()); err != nil {
		p.Content.Discard(uploadsOf(req.Steps)...)
	}
	return err
}

// cipherFor returns the cipher of a step's body, or nil for none. cache has those of inodes.
func (p *Pipeline) cipherFor(ctx context.Context, s *Step, cache map[object.InodeID]*content.Cipher) (_ *content.Cipher, err error) {
	like := cmp.Or(s.Like, s.spot().Dir)
	switch {
	case s.Body.Reencryption != nil:
		return s.Body.Reencryption.Cipher, nil
	case s.splice() != nil && s.Write == nil:
		like = s.splice().Inode
	case s.Key != nil:
		return p.Encryption.ForObject(ctx, s.Key.Bucket, s.Body.Encryption)
	}
	if _, cached := cache[like]; !cached {
		cache[like], err = p.Encryption.ForInode(ctx, like)
	}
	return cache[like], err
}

// receive stores a step's body, and describes it in the operation.
func (p *Pipeline) receive(ctx context.Context, mut txn.Mutation, s *Step, c *content.Cipher) error {
	b, sp := s.Body, s.splice()
	if s.Put != nil {
		s.Put.Node.SSE = c.SSE()
	}
	if b.Data == nil {
		return nil
	}
	owner, like, err := p.admit(ctx, mut, s)
	if err != nil {
		return err
	}
	data, etag := b.Data, func() string { return "" }
	if b.Describe == nil {
		if data = content.Unhashed(data); p.mayBeWhole(ctx, s) {
			data, etag = content.WithMD5(data, b.Size)
		}
	}
	var rc *content.Received
	switch {
	case b.Successor != nil:
		rc, err = p.Content.ReceiveBefore(ctx, owner, like, data, b.Sparse, c, b.Successor)
	case b.Sparse != nil:
		rc, err = p.Content.ReceiveSparse(ctx, owner, like, data, b.Sparse, c)
	default:
		rc, err = p.Content.Receive(ctx, owner, like, data, b.Size, b.Limit, c)
	}
	sum := etag()
	if err != nil {
		return err
	}
	simhook.Stall(ctx, simhook.StallAfterChunks, time.Second)
	if rc.Successor != nil {
		s.Put.Precedes = rc.Successor
	}
	switch b.received = rc; {
	case b.Describe != nil:
		b.Describe(rc)
	case s.Put != nil:
		s.Put.Node.ETagValue = sum
	case rc.Body.Staged:
		return object.Errorf(object.KindTooLarge, "one write in place takes up to %d bytes: split it", b.Limit)
	case rc.Body.Size > 0:
		sp.Length, sp.Grow, sp.Data, sp.Extents, sp.ETag = rc.Body.Size, true, rc.Body.Inline, rc.Body.Extents, sum
	}
	return nil
}

// mayBeWhole reports whether a step's body may turn out to be all of its file. A small one is hashed faster than
// its file is read.
func (p *Pipeline) mayBeWhole(ctx context.Context, s *Step) bool {
	switch sp := s.splice(); {
	case sp == nil:
		return true
	case !sp.Append:
		return sp.Offset == 0
	case s.Change != nil && s.Body.Size > object.MaxInline:
		file, err := p.Coord.GetAttr(ctx, sp.Inode)
		return err != nil || file.Size == 0
	}
	return true
}

// admit returns the partition that is to own a body's chunks, and the directory whose storage scheme they
// get. It refuses a large upload for the quota before it begins.
func (p *Pipeline) admit(ctx context.Context, mut txn.Mutation, s *Step) (owner object.PartitionID, like object.InodeID, err error) {
	at, size := s.spot(), s.Body.Size
	if s.Body.Successor != nil { // it may need none of its bytes
		size = 0
	}
	switch {
	case s.Change != nil:
		sp, size := s.Change.Splice, max(0, size)
		return sp.Inode.Partition(), sp.Inode, p.Quota.Check(ctx, mut, quota.Growth{In: sp.Inode, Usage: namespace.Usage{Bytes: size}, Accepted: true,
			Freed: p.Quota.FreedByOverwriting(sp.Inode, sp.Offset, size, sp.Append)})
	case s.splice() != nil || s.Put.Delegated != nil: // the mount has checked the quota
		like = cmp.Or(s.Like, at.Dir)
		return like.Partition(), like, nil
	case s.Key == nil:
		return p.Coord.FragmentOf(at.Dir, at.Name).Partition(), at.Dir, p.Quota.Check(ctx, mut, p.growth(at.Dir, nil, size))
	case s.Body.Sparse == nil && size >= 0 && size <= simhook.Size(simhook.InlineBytes, int64(object.MaxInline)):
		return p.Coord.RandomPartition(), object.RootInode, nil // it has no chunks, so its key need not be resolved yet
	}
	l, err := p.Paths.Guess(ctx, s.Key.Bucket, s.Key.Key)
	if err == nil {
		err = p.Quota.Check(ctx, mut, p.growth(l.Dir, &l, size))
	}
	if err != nil && l.Unconfirmed {
		if l, err = p.Paths.Locate(ctx, s.Key.Bucket, s.Key.Key); err == nil {
			err = p.Quota.Check(ctx, mut, p.growth(l.Dir, &l, size))
		}
	}
	if !l.Found() { // missing directories inherit from the deepest one that exists
		return p.Coord.RandomPartition(), l.Dir, err
	}
	return l.Dir.Partition(), l.Dir, err
}

// upload returns the step's stored body, or nil.
func (s *Step) upload() *content.Received {
	if s.Body == nil {
		return nil
	}
	return s.Body.received
}

func uploadsOf(steps []Step) (uploads []*content.Received) {
	for i := range steps {
		if rc := steps[i].upload(); rc != nil {
			uploads = append(uploads, rc)
		}
	}
	return uploads
}
