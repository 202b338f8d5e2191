package content

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A bucket's compression setting is an attribute of its root directory. It reaches the disks
// encoded in chunk IDs; see storage/DESIGN.md, "Chunk files".

// AttrCompression is the attribute of a bucket's root that stores its compression setting.
const AttrCompression = "trusted.bucketdb.compression"

// DefaultCompression selects each node's own setting (Config.Compression).
const DefaultCompression = "default"

const (
	// compressionTTL is how long a node caches a bucket's setting, and also how long a write waits
	// to read it.
	compressionTTL = time.Second
	// maxCachedCompressions bounds the number of buckets in the cache.
	maxCachedCompressions = 4096
)

// CompressionAttr returns the attribute value for a setting, or nil for the default.
func CompressionAttr(name string) ([]byte, error) {
	switch name {
	case "", DefaultCompression:
		return nil, nil
	case "none", "snappy", "zstd":
		return []byte(name), nil
	}
	return nil, object.Errorf(object.KindInvalid,
		"%q is not a compression algorithm: use zstd, snappy, none, or default for each node's setting", name)
}

// CompressionOf returns a bucket's setting, or "" if it is the default or unknown to this release.
func CompressionOf(root *object.Inode) string {
	attr, _ := CompressionAttr(string(root.Xattrs[AttrCompression]))
	return string(attr)
}

// firstOrdinal returns the first chunk ordinal of an upload to the file or directory like. It never
// fails a write: if the bucket's root is unavailable, it uses the cached setting.
func (store *Store) firstOrdinal(ctx context.Context, like *object.Inode) uint32 {
	root := like.Home()
	cached := store.compressions.get(root)
	switch {
	case root == like.ID:
		cached.name = CompressionOf(like)
	case root != 0 && time.Since(cached.at) > compressionTTL:
		ctx, cancel := context.WithTimeout(ctx, compressionTTL)
		defer cancel()
		started := time.Now()
		if i, err := store.Coord.GetAttr(ctx, root); err == nil {
			cached = cachedCompression{CompressionOf(i), started}
		} else {
			cached = cachedCompression{store.compressions.get(root).name, time.Now()}
		}
		store.compressions.update(root, cached)
	}
	kind, err := chunk.ParseCompression(cached.name)
	if cached.name == "" || err != nil {
		return 0
	}
	return kind.FirstOrdinal()
}

type cachedCompression struct {
	name string
	at   time.Time
}

// compressionCache caches the settings of buckets. It is safe for concurrent use.
type compressionCache struct {
	mu     sync.Mutex
	byRoot cache.LRU[object.InodeID, cachedCompression]
}

func (c *compressionCache) get(root object.InodeID) cachedCompression {
	s, _ := c.byRoot.Get(root)
	return s
}

// update stores s unless the cached entry is newer.
func (c *compressionCache) update(root object.InodeID, s cachedCompression) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.at.After(c.get(root).at) {
		c.byRoot.Add(root, s)
	}
}

// CacheCompression makes this node use a bucket's new compression at once.
func (store *Store) CacheCompression(root object.InodeID, name string) {
	store.compressions.update(root, cachedCompression{name, time.Now()})
}
