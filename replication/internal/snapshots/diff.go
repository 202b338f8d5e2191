package snapshots

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxCompared bounds the names that one page of a diff compares.
const maxCompared = 50_000

// Diff lists what changed from one snapshot to another or, if to is "", to the bucket as it is.
// Implicit directories, access times and the times of directories are left out.
func (svc *Service) Diff(ctx context.Context, bucket, from, to string, o types.DiffOptions) (types.DiffPage, error) {
	old, err := svc.Open(ctx, bucket, from)
	if err != nil {
		return types.DiffPage{}, err
	}
	d := &differ{o: o, old: old.entries, new: svc.liveEntries}
	if to != "" {
		t, err := svc.Open(ctx, bucket, to)
		if err != nil {
			return types.DiffPage{}, err
		}
		d.new = t.entries
	}
	if d.o.Limit <= 0 {
		d.o.Limit = types.DefaultListLimit
	}
	d.o.Limit = min(d.o.Limit, types.MaxListLimit)
	err = d.walk(ctx, "", old.info.Root, old.info.Root)
	return d.page, object.WithOp(err, "diff snapshots", bucket, o.Prefix)
}

type differ struct {
	o        types.DiffOptions
	old, new listing.DirReader
	page     types.DiffPage
	compared int
}

// walk compares the directories whose keys begin with base, until the page has a Next.
func (d *differ) walk(ctx context.Context, base string, old, new object.InodeID) error {
	start, ok := listing.StartIn(base, max(d.o.After, d.o.Prefix))
	if !ok {
		return nil
	}
	for p, err := range pairs(ctx, dirCursor{read: d.old, dir: old, from: start}, dirCursor{read: d.new, dir: new, from: start}) {
		if err != nil {
			return err
		}
		key := base + p.stored
		matches := strings.HasPrefix(key, d.o.Prefix)
		if !matches && key > d.o.Prefix {
			return nil
		}
		if matches && key > d.o.After {
			d.compare(key, attrOf(p.a), attrOf(p.b))
		}
		if d.page.Next == "" && p.either().Type == object.TypeDirectory {
			err = d.walk(ctx, key, idOf(p.a), idOf(p.b))
		}
		if err != nil || d.page.Next != "" {
			return err
		}
	}
	return nil
}

func (d *differ) compare(key string, old, new *object.Inode) {
	if old != nil && old.Implicit {
		old = nil
	}
	if new != nil && new.Implicit {
		new = nil
	}
	change := types.Change{Key: key, Old: old, New: new}
	switch {
	case old == nil && new == nil:
	case old == nil:
		change.Kind = types.ChangeAdded
	case new == nil:
		change.Kind = types.ChangeRemoved
	case old.IsDir() && !sameAttributes(old, new), !old.IsDir() && !sameFile(old, new):
		change.Kind = types.ChangeModified
	}
	if change.Kind != "" {
		d.page.Changes = append(d.page.Changes, change)
	}
	if d.compared++; d.compared == maxCompared || len(d.page.Changes) == d.o.Limit {
		d.page.Next = key
	}
}
