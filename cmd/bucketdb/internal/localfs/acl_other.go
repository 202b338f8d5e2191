//go:build !linux

package localfs

import (
	"errors"
	"io/fs"
)

// ACLsOf finds none: only Linux has POSIX ACLs.
func ACLsOf(string, fs.FileInfo) (ACLs, error) { return ACLs{Unsupported: true}, nil }

func setACL(string, string, []byte) error { return errors.ErrUnsupported }
