package datadir

import "io/fs"

// allocated returns the disk space of a file.
func allocated(info fs.FileInfo) int64 { return info.Size() }
