//go:build !linux

package localfs

import (
	"io/fs"
	"time"
)

// VolumeOf describes the filesystem of a directory.
func VolumeOf(string) Volume { return Volume{NoModes: !POSIX} }

func ctimeFraction(fs.FileInfo) time.Duration { return 0 }
