//go:build !linux

package chunk

import "github.com/skshohagmiah/bucketdb/storage/vfs"

func beginWriteout(vfs.File, int64, int64) {}
