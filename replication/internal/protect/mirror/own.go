package mirror

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file tells a target's own files, which it had when it was demoted, from those that it has received
// since. See "Settling" in DESIGN.md.

// owns reports whether a file has content from before the demotion.
func (n *note) owns(file *object.Inode) bool {
	if id := int(file.ID.Partition()); id < len(n.Demoted) && file.Version <= n.Demoted[id] {
		return true
	}
	return n.Restored != 0 && file.LastModified() <= n.Restored
}

// ownsVersion reports whether only this site has a noncurrent version. Before protocol 24, those that
// were saved since the demotion got no mark.
func (n *note) ownsVersion(file *object.Inode) bool {
	return file.Local || n.Demoted != nil && !n.Sent && (n.owns(file) || !file.Imported)
}

// markOwn records that all files of a read-only bucket are its own.
func (svc *Service) markOwn(ctx context.Context, m *record) error {
	indexes, err := svc.fence(ctx, m)
	if err != nil {
		return err
	}
	enabled, _ := svc.Cluster.VersioningOf(m.Bucket)
	return svc.updateNote(ctx, m, func(n *note) {
		n.Demoted, n.Restored, n.Sent, n.Versioned = indexes, 0, m.Base.Sent, m.Base.Sent && enabled
	})
}

// markRestored keeps the files that a rollback has restored from the base a bucket's own, if they were.
func (svc *Service) markRestored(ctx context.Context, m *record) error {
	was, err := svc.readNote(ctx, m)
	if err != nil || was.Demoted == nil {
		return err
	}
	c, err := svc.Snapshots.CompareLive(ctx, svc.base(m))
	if err != nil {
		return err
	}
	latest := was.Restored
	err = c.Walk(ctx, "", func(p snapshots.Pair) error {
		if p.Old != nil && p.New != nil && !p.Old.IsDir() && was.owns(p.Old) && !was.owns(p.New) {
			latest = max(latest, p.New.LastModified())
		}
		return nil
	})
	if err != nil {
		return err
	}
	return svc.updateNote(ctx, m, func(n *note) { n.Restored = max(n.Restored, latest) })
}
