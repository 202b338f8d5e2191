package wal

import (
	"errors"
	"os"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestNothingIsAcknowledgedIntoARemovedSegment(t *testing.T) {
	t.Parallel()
	remove := func(l *Log) error { return os.Remove(l.active.path) }
	for name, c := range map[string]struct {
		lose  func(*Log) error
		bytes int
	}{
		"removed":                   {remove, 1},
		"removed before a rotation": {remove, 1 << 20},
		"directory moved":           {func(l *Log) error { return os.Rename(l.opts.Dir, l.opts.Dir+".old") }, 1},
		"replaced": {func(l *Log) error {
			return vfs.WriteBytes(vfs.OS(), "copy", l.active.path, 0o600, l.active.header())
		}, 1},
		"guarded file removed": {func(l *Log) error {
			l.SetGuard(func() error { return vfs.ErrRemoved })
			return nil
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			l := mustOpen(t, small(vfs.OS(), t.TempDir()+"/wal"))
			defer l.Close()
			must(t, l.Group(1).StoreLog(&raft.Log{Index: 1, Term: 1}))
			must(t, c.lose(l))
			err := l.Group(1).StoreLog(&raft.Log{Index: 2, Term: 1, Data: make([]byte, c.bytes)})
			if !errors.Is(err, vfs.ErrRemoved) || l.Err() == nil {
				t.Errorf("the append returns %v, and the log's error is %v", err, l.Err())
			}
		})
	}
}
