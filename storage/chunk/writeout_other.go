//go:build !linux

package chunk

import (
	"errors"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func beginWriteout(vfs.File, int64, int64) {}

func setDirect(vfs.File, bool) error { return errors.ErrUnsupported }

func writeParts(vfs.File, [][]byte, int64) int64 { return 0 }

func preallocate(vfs.File, int64) {}

func punchHole(vfs.File, int64, int64) bool { return false }

func dropCache(vfs.File, int64) {}

func forbidReadAhead(vfs.File) {}

func prefetch(vfs.File, int64, int64) {}
