package mirror

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file computes what a verification compares. Both sides use it.

// verifyRequest asks for the checksums of Windows or, without any, for the entries from a key on.
type verifyRequest struct {
	Point   object.TxID `cbor:"1,keyasint"`
	From    string      `cbor:"2,keyasint,omitempty"`
	Windows []window    `cbor:"3,keyasint,omitempty"`
}

type listedEntry struct {
	// Key is followed by NUL and the suffix for a noncurrent version, so that it sorts after its current one.
	Key   string         `cbor:"1,keyasint"`
	Inode object.InodeID `cbor:"2,keyasint"`
	// Attributes is their SHA-256, or nil if the inode is missing.
	Attributes []byte `cbor:"3,keyasint,omitempty"`
	Linked     bool   `cbor:"4,keyasint,omitempty"` // it has several names
	// These are for a point with history. The ID is that of a current version.
	ID     string            `cbor:"5,keyasint,omitempty"`
	Retain *object.Retention `cbor:"6,keyasint,omitempty"`
}

// window is the bytes [From, To) of a file.
type window struct {
	Key  string `cbor:"1,keyasint"`
	From int64  `cbor:"2,keyasint,omitempty"`
	To   int64  `cbor:"3,keyasint"`
}

type windowResult struct {
	SHA256 []byte `cbor:"1,keyasint,omitempty"`
	Damage string `cbor:"2,keyasint,omitempty"` // why it cannot be read
}

var errEnough = errors.New("enough was read")

// describeFiles answers a verifyRequest.
func (svc *Service) describeFiles(ctx context.Context, m *record, req *verifyRequest, resp *response) error {
	tree, err := svc.keep(ctx, m, req.Point)
	if err != nil {
		return err
	}
	if len(req.Windows) > 0 {
		resp.Sums, err = sumWindows(ctx, tree, req.Windows)
		return err
	}
	size := 0
	err = svc.eachEntry(ctx, m, tree, req.From, func(e listedEntry, _ *object.Inode) error {
		if resp.More = len(resp.Entries) == maxOps || size > maxPartBytes; resp.More {
			return errEnough
		}
		resp.Entries, size = append(resp.Entries, e), size+len(e.Key)
		return nil
	})
	if resp.More {
		return nil
	}
	return err
}

// eachEntry calls fn, in order, for what a mirror sends of a snapshot from a key on. The root's key is "".
func (svc *Service) eachEntry(ctx context.Context, m *record, tree *snapshots.Tree, from string, fn func(listedEntry, *object.Inode) error) error {
	history := m.Verifying.History
	visit := func(key string, n *object.Inode) error {
		if key < from {
			return nil
		} else if n == nil {
			return fn(listedEntry{Key: key}, nil)
		} else if n.SSE.Customer() && !history {
			return nil
		}
		a := attributesOf(n)
		translateACL(m, a)
		// Reading changes the first, and a rollback the others.
		if a.Atime, a.Btime, a.Modified, a.Moved = 0, 0, 0, 0; n.IsDir() {
			a.ETag = ""
		}
		encoded, err := svc.codec.enc.Marshal(a)
		if err != nil {
			return err
		}
		sum := sha256.Sum256(encoded)
		e := listedEntry{Key: key, Inode: n.ID, Attributes: sum[:]}
		isFile := !n.IsDir() && !strings.Contains(key, "\x00")
		if e.Linked = isFile && n.Names() > 1; history {
			if e.Retain = n.Retain; isFile && !isNull(svc.Cluster, m, n) {
				e.ID = versions.FormatName(n.Btime, versions.KindNumbered)
			}
		}
		return fn(e, n)
	}
	if history {
		return svc.eachVersioned(ctx, tree, from, visit)
	}
	all, err := svc.Snapshots.Compare(ctx, nil, tree)
	if err == nil && from == "" {
		var root snapshots.Pair
		if root, err = all.Root(ctx); err == nil {
			err = visit("", root.New)
		}
	}
	if err != nil {
		return err
	}
	return all.Walk(ctx, max(from, "\x01"), func(p snapshots.Pair) error { return visit(p.Key, p.New) }) // after the noncurrent versions
}

// eachVersioned calls visit for a snapshot's history from the key of an entry on, and for some entries before.
// Of a marker it passes only the type.
func (svc *Service) eachVersioned(ctx context.Context, tree *snapshots.Tree, from string, visit func(string, *object.Inode) error) error {
	all, err := svc.Snapshots.CompareHistory(ctx, nil, tree)
	if err != nil {
		return err
	}
	root, err := all.Root(ctx)
	if err = cmp.Or(err, visit("", root.New)); err != nil {
		return err
	}
	first, _, _ := strings.Cut(from, "\x00")
	for k, err := range all.KeysAndDirs(ctx, first) {
		if err == nil && (k.New != nil || k.Dangling) {
			err = visit(k.Key, k.New)
		}
		if err != nil {
			return err
		}
		for p, err := range k.Shown(ctx) {
			if err != nil {
				return err
			}
			n := p.New.Attr
			if p.New.IsMarker() {
				n = &object.Inode{Type: object.TypeRegular, ETagValue: "marker"}
			}
			if err := visit(k.Key+"\x00"+p.Suffix, n); err != nil {
				return err
			}
		}
	}
	return nil
}

// hiddenKey returns the key by which a snapshot has a listed entry.
func hiddenKey(listed string) string {
	if key, suffix, isVersion := strings.Cut(listed, "\x00"); isVersion {
		return snapshots.VersionKey(key, suffix)
	}
	return listed
}

func sumWindows(ctx context.Context, tree *snapshots.Tree, windows []window) ([]windowResult, error) {
	results := make([]windowResult, len(windows))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(4)
	for i, w := range windows {
		g.Go(func() (err error) {
			if results[i].SHA256, err = sumWindow(ctx, snapshots.Inodes{Tree: tree}, w); object.IsKind(err, object.KindCorrupt) {
				results[i].Damage, err = err.Error(), nil
			}
			return err
		})
	}
	return results, g.Wait()
}

func sumWindow(ctx context.Context, tree snapshots.Inodes, w window) ([]byte, error) {
	if w.Key == "" || !isValidKey(w.Key) || w.From < 0 {
		return nil, badMessage("a range to compare is invalid")
	}
	n, _, err := tree.Find(ctx, w.Key)
	if err != nil {
		return nil, err
	}
	r, err := tree.OpenInode(ctx, n)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return sumRange(ctx, r, w.From, min(w.To, n.Size))
}

// sumRange returns a checksum of a file's bytes [from, to). That of an SSE-C object has its ciphertext, and
// what a client needs besides its key to decrypt that.
func sumRange(ctx context.Context, r *content.Reader, from, to int64) ([]byte, error) {
	sum := &sparseHash{hash: sha256.New()}
	if s := r.Inode().SSE; s.Customer() {
		var last object.Cipher
		sum.hash.Write(s.Check)
		err := content.EachKeystream(ctx, content.Ciphertext(r), from, to, func(off, _ int64, c object.Cipher) error {
			if c.From -= off; c != last { // each side has cut the keystream into extents of its own
				fmt.Fprintln(sum.hash, off, c)
			}
			last = c
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	err := content.EachDataRange(ctx, r, from, to, func(off, length int64) error {
		sum.seek(off)
		return r.WriteRange(ctx, sum, off, length)
	})
	sum.endBlock()
	return sum.hash.Sum(nil), err
}

// sparseHash hashes the blocks of a file that have other bytes than zeros, with their offsets. So it does
// not matter which zeros are holes, and those need not be read.
type sparseHash struct {
	hash  hash.Hash
	off   int64
	index int64 // of block
	block [4096]byte
}

func (h *sparseHash) seek(off int64) { h.off = off }

func (h *sparseHash) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		if index := h.off / int64(len(h.block)); index != h.index {
			h.endBlock()
			h.index = index
		}
		n := copy(h.block[h.off%int64(len(h.block)):], rest)
		rest, h.off = rest[n:], h.off+int64(n)
	}
	return len(b), nil
}

func (h *sparseHash) endBlock() {
	if h.block != [len(h.block)]byte{} {
		h.hash.Write(binary.BigEndian.AppendUint64(nil, uint64(h.index)))
		h.hash.Write(h.block[:])
		clear(h.block[:])
	}
}
