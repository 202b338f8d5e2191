package delegations

import "github.com/skshohagmiah/bucketdb/storage/object"

// coverCounts says how many shares of a partition list an inode, so that a change which concerns no
// holder costs the same with any number of them. Its keys are hashes, which halves its memory. A
// collision only costs a look at every share.
type coverCounts map[uint32]int32

// hashOf is Fibonacci hashing.
func hashOf(ino object.InodeID) uint32 { return uint32(uint64(ino) * 0x9e3779b97f4a7c15 >> 32) }

func (c coverCounts) add(ino object.InodeID, n int) {
	key := hashOf(ino)
	if c[key] += int32(n); c[key] == 0 {
		delete(c, key)
	}
}

// candidates returns at least the shares other than own, which may be nil, that cover some inodes.
func (p *partition) candidates(own *share, inos []object.InodeID) []*share {
	for _, ino := range inos {
		if n := p.covered[hashOf(ino)]; n > 1 || n == 1 && (own == nil || own.byInode[ino] == nil) {
			return p.shares
		}
	}
	return p.spanning
}
