//go:build !linux

package chunk

import (
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func (*chunkFile) readDirect(int64, []byte) bool { return false }

func (*disk) readPastCache(vfs.File, object.ChunkID, []byte, int64) bool { return false }

func readCached(vfs.File, []byte, int64) bool { return false }
