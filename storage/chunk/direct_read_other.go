//go:build !linux

package chunk

import "github.com/skshohagmiah/bucketdb/storage/vfs"

func (*chunkFile) readDirect(int64, []byte) bool { return false }

func readCached(vfs.File, []byte, int64) bool { return false }
