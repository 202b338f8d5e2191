package load

import (
	"cmp"
	"sync"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Anonymous stands for all callers without valid credentials. No user can have this name.
const Anonymous = "(anonymous)"

// Catalog finds buckets without waiting, and may lag behind the cluster.
type Catalog interface {
	HasBucket(name string) bool
	BucketName(root object.InodeID) string      // "" if it is not known
	BucketOf(ino object.InodeID) object.InodeID // the root directory, or 0
}

// Record counts a request for the node, for its user, and for its bucket if that exists.
func (svc *Service) Record(req Request) {
	svc.Recorder.Record(req)
	svc.users.record(cmp.Or(req.User, Anonymous), &req, true)
	if name := svc.bucketOf(&req); name != "" && !svc.buckets.record(name, &req, false) && svc.Catalog.HasBucket(name) {
		svc.buckets.record(name, &req, true)
	}
}

func (svc *Service) bucketOf(req *Request) string {
	if req.Bucket != "" || req.Inode == object.RootInode {
		return req.Bucket
	}
	var root object.InodeID
	if req.Found != nil {
		root = req.Found.Home()
		svc.roots.put(req.Found.ID, root)
		svc.roots.put(req.Inode, root)
	} else if req.Inode != 0 {
		if root = svc.roots.get(req.Inode); root == 0 {
			root = svc.Catalog.BucketOf(req.Inode)
			svc.roots.put(req.Inode, root)
		}
	}
	if root == 0 || root == object.RootInode {
		return ""
	}
	return svc.Catalog.BucketName(root)
}

// rootCache has the buckets of recent inodes, for the requests that read no inode. It is
// direct-mapped, because an LRU would allocate for each new file.
type rootCache struct {
	mu    sync.Mutex
	slots [1 << rootCacheBits]struct{ ino, root object.InodeID }
}

const rootCacheBits = 13

// rootSlot is Fibonacci hashing.
func rootSlot(ino object.InodeID) uint64 {
	return uint64(ino) * 0x9e3779b97f4a7c15 >> (64 - rootCacheBits)
}

func (c *rootCache) put(ino, root object.InodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &c.slots[rootSlot(ino)]
	s.ino, s.root = ino, root
}

func (c *rootCache) get(ino object.InodeID) object.InodeID {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.slots[rootSlot(ino)]; s.ino == ino {
		return s.root
	}
	return 0
}
