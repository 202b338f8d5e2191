package delegations

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A branch covers the files of a directory that live in a partition which has no part of it. See "Linked
// and moved files" in DESIGN.md.

// BranchRequest asks a partition's leader to cover files of a delegated directory in that bucket.
type BranchRequest struct {
	Partition object.PartitionID `cbor:"1,keyasint"`
	Bucket    object.InodeID     `cbor:"2,keyasint"`
	Files     []object.InodeID   `cbor:"3,keyasint"`
}

// partition returns the one whose leader serves the request.
func (req *Request) partition() object.PartitionID {
	if req.Branch != nil {
		return req.Branch.Partition
	}
	return req.Dir.Partition()
}

// isOnlyIn reports whether a file is labeled with one bucket alone. A holder's scope then includes it.
func isOnlyIn(file *object.Inode, bucket object.InodeID) bool {
	return file.Buckets == nil && file.Home() == bucket && file.Nlink > 0
}

// addBranches covers the files of a delegated page that live in other partitions, as far as their leaders
// grant that.
func (svc *Service) addBranches(ctx context.Context, req *Request, page *Page) {
	isDelegated := page.Grant != nil || len(page.Parts) > 0 && !slices.ContainsFunc(page.Parts, func(p Part) bool { return p.Grant == nil })
	if !req.TakesLinks || !isDelegated {
		return
	}
	bucket, files := page.Dir.Home(), map[object.PartitionID][]object.InodeID{}
	for _, e := range page.Entries {
		if n := e.Attr; !e.Covered && !n.IsDir() && isOnlyIn(n, bucket) {
			files[n.ID.Partition()] = append(files[n.ID.Partition()], n.ID)
		}
	}
	delete(files, req.Dir.Partition())
	for _, p := range page.Parts {
		delete(files, p.ID.Partition())
	}
	partitions := slices.Sorted(maps.Keys(files))
	branches := make([]*Page, len(partitions))
	var wg sync.WaitGroup
	for i, id := range partitions {
		one := Request{Holder: req.Holder, Client: req.Client, Seq: req.Seq, Scope: req.Scope, Dir: req.Dir, TakesLinks: true, Ahead: req.Ahead,
			Branch: &BranchRequest{Partition: id, Bucket: bucket, Files: files[id]}}
		wg.Go(func() { branches[i], _ = svc.Delegate(ctx, one) }) // after a failure, its files are not covered
	}
	wg.Wait()
	covered := map[object.InodeID]Entry{}
	for _, b := range branches {
		if b != nil && b.Grant != nil {
			page.Branches = append(page.Branches, b.Grant)
			for _, e := range b.Entries {
				covered[e.Attr.ID] = e
			}
		}
	}
	for i := range page.Entries {
		if e := &page.Entries[i]; covered[e.Attr.ID].Covered {
			fresh := covered[e.Attr.ID]
			fresh.Name = e.Name
			*e = fresh
		}
	}
}

// grantBranch serves a BranchRequest, in the window w if that is not nil. The entries have no names.
func (svc *Service) grantBranch(ctx context.Context, req *Request, w *window, claims *txn.Claims, arrived time.Time) (*Page, error) {
	page, state := &Page{Dir: &object.Inode{ID: req.Dir, Type: object.TypeDirectory, Bucket: req.Branch.Bucket}}, svc.Cluster.State()
	if w == nil {
		return page, nil
	}
	files, trusted := entriesOf(req.Branch.Files), false
	err := svc.Coord.InView(ctx, req.partition(), func(v *namespace.View) error {
		marks, err := v.Marks()
		if err != nil {
			return err
		}
		if trusted = marks.Trusts(page.Dir); !trusted {
			return nil
		}
		if err := v.FillAttrs(files); err != nil {
			return err
		}
		return svc.Coord.NoteClaims(ctx, claims, v)
	})
	if err != nil || !trusted || claims.Any() {
		return page, err
	}
	for _, e := range files {
		if e.Attr != nil {
			page.Entries = append(page.Entries, svc.entryOf(req, page.Dir, e))
		}
	}
	page.Grant = svc.grant(req, w, page, state, arrived)
	return page, nil
}

func entriesOf(inos []object.InodeID) []object.DirEntry {
	entries := make([]object.DirEntry, len(inos))
	for i, id := range inos {
		entries[i].Inode = id
	}
	return entries
}

// branchesIn returns the directories in some buckets that have a branch in a partition.
func (t *table) branchesIn(id object.PartitionID, buckets []object.InodeID) (dirs []object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.partition(id).shares {
		for ino, d := range s.byInode {
			if ino == d.dir && d.isBranch() && slices.Contains(buckets, d.bucket) {
				dirs = append(dirs, ino)
			}
		}
	}
	return dirs
}

func (d *delegation) isBranch() bool { return d.dir.Partition() != d.share.partition }
