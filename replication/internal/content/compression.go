package content

import (
	"context"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A bucket's compression is an attribute of its root directory, and reaches the disks in the ids of its chunks.
// storage/DESIGN.md, "Chunk files", says why.

const (
	// compressionTTL is how long a node goes by what it has read of a bucket's compression, and how long a write waits to read it.
	compressionTTL = time.Second
	// maxCompressions is of how many buckets it remembers that.
	maxCompressions = 4096
)

// CompressionAttr is the attribute's value for a setting: nil for the default.
func CompressionAttr(name string) ([]byte, error) {
	switch name {
	case "", DefaultCompression:
		return nil, nil
	case "none", "snappy", "zstd":
		return []byte(name), nil
	}
	return nil, object.Errorf(object.KindInvalid, "%q is not a compression: use zstd, snappy, none, or default for that of the nodes", name)
}

// CompressionOf is the setting of the bucket with that root directory; "" for the default, and for what this release does not know.
func CompressionOf(root *object.Inode) string {
	known, _ := CompressionAttr(string(root.Xattrs[AttrCompression]))
	return string(known)
}

// firstOrdinal is where the ordinals of an upload's chunks begin, for a file or for what is made in a directory. No write fails
// for its sake: while the bucket's root does not answer, what was known last counts.
func (store *Store) firstOrdinal(ctx context.Context, like *object.Inode) uint32 {
	root := like.Home()
	seen := store.compressions.get(root)
	switch {
	case root == like.ID:
		seen.name = CompressionOf(like)
	case root != 0 && time.Since(seen.at) > compressionTTL:
		ctx, cancel := context.WithTimeout(ctx, compressionTTL)
		defer cancel()
		asked := time.Now()
		if i, err := store.Coord.GetAttr(ctx, root); err == nil {
			seen = seenCompression{CompressionOf(i), asked}
		} else {
			seen = seenCompression{store.compressions.get(root).name, time.Now()}
		}
		store.compressions.note(root, seen)
	}
	kind, err := chunk.ParseCompression(seen.name)
	if seen.name == "" || err != nil {
		return 0
	}
	return kind.FirstOrdinal()
}

type seenCompression struct {
	name string
	at   time.Time
}

// compressions is what a node knows of the settings of buckets, by their roots. It is safe for concurrent use.
type compressions struct {
	mu sync.Mutex
	of *lru.Cache[object.InodeID, seenCompression]
}

func (c *compressions) get(root object.InodeID) seenCompression {
	s, _ := c.of.Get(root)
	return s
}

// note keeps s, unless something later is known.
func (c *compressions) note(root object.InodeID, s seenCompression) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.at.After(c.get(root).at) {
		c.of.Add(root, s)
	}
}

// NoteCompression makes this node use a bucket's new compression at once.
func (store *Store) NoteCompression(root object.InodeID, name string) {
	store.compressions.note(root, seenCompression{name, time.Now()})
}

const AttrCompression = "trusted.bucketdb.compression"

// DefaultCompression leaves it to each node how it compresses (Config.Compression).
const DefaultCompression = "default"
