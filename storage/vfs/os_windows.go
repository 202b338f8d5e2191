package vfs

import (
	"errors"
	"io"
)

// Windows cannot sync a directory or remove an open file as the store requires. A node locks its
// directories first, so it stops here.
var errWindows = errors.New("a BucketDB node does not run on Windows: use Linux or macOS")

func (osFS) Lock(Op, string) (io.Closer, error) { return nil, errWindows }

func (osFS) Usage(Op, string) (Usage, error) { return Usage{}, errWindows }

func (f osFile) Sync(_ Op) error { return f.File.Sync() }
