package delegations

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A split directory is delegated in parts, each by its own leader: the directory's inode, and every
// fragment that has names. See "Split directories" in DESIGN.md.

// PartRequest asks for the delegation of a part, if that has not changed since a page was read.
type PartRequest struct {
	Change      uint64 `cbor:"1,keyasint"`
	NameChanges uint64 `cbor:"2,keyasint"`
	// Files are those of the page that live in the part's partition.
	Files []object.InodeID `cbor:"3,keyasint,omitempty"`
}

// Part is a part of a split directory. The holder may use the directory only if all have a Grant.
type Part struct {
	ID       object.InodeID   `cbor:"1,keyasint"`
	Fragment *object.Fragment `cbor:"2,keyasint,omitempty"` // nil for the directory itself
	Grant    *Grant           `cbor:"3,keyasint,omitempty"`
}

// readParts reads a split directory's parts, itself first, and the fragments that were split in turn. It
// returns no parts while names are moving.
func (svc *Service) readParts(ctx context.Context, dir *object.Inode) (parts, emptied []*object.Inode, _ error) {
	fragments, err := svc.Coord.Fragments(ctx, dir)
	if err != nil {
		return nil, nil, err
	}
	for _, n := range slices.Concat([]*object.Inode{dir}, fragments) {
		switch svc.Coord.LearnSplit(n.ID, n.Split); {
		case n.Split != nil && !n.Split.Moved.All:
			return nil, nil, nil
		case n.Split != nil && n != dir:
			emptied = append(emptied, n)
		default:
			parts = append(parts, n)
		}
	}
	return parts, emptied, nil
}

// grantSplit reads a page of a split directory, and asks the leaders of its parts to delegate them.
func (svc *Service) grantSplit(ctx context.Context, req *Request, claims *txn.Claims, dir *object.Inode) (*Page, error) {
	var parts, emptied []*object.Inode
	if req.TakesParts {
		parts, emptied, _ = svc.readParts(ctx, dir) // the page reports a failure, or repairs its cause
	}
	page := &Page{Dir: dir}
	plain, err := svc.readEntries(ctx, req, claims, page)
	if err != nil {
		return nil, err
	}
	var granted []*Page
	if plain && len(parts) > 0 && !claims.Any() {
		granted = svc.delegateParts(ctx, req, parts, page)
	}
	covered, whole := map[object.InodeID]Entry{}, len(granted) > 0
	for i, p := range granted {
		page.Parts = append(page.Parts, Part{ID: parts[i].ID, Fragment: parts[i].Fragment, Grant: p.Grant})
		whole, parts[i] = whole && p.Grant != nil, p.Dir
		for _, e := range p.Entries {
			covered[e.Attr.ID] = e
		}
	}
	for i := range page.Entries {
		e := &page.Entries[i]
		if fresh := covered[e.Attr.ID]; whole && fresh.Covered {
			fresh.Name = e.Name
			*e = fresh
		} else {
			e.Covered, e.Attr.Xattrs = false, nil
		}
	}
	if whole {
		page.Dir = namespace.WithFragments(parts[0], slices.Concat(parts[1:], emptied))
		return page, nil
	}
	page.Dir, err = svc.Paths.WithFragments(ctx, dir, nil)
	return page, err
}

// delegateParts returns each part's response, which has no grant if the request has failed.
func (svc *Service) delegateParts(ctx context.Context, req *Request, parts []*object.Inode, page *Page) []*Page {
	files := map[object.PartitionID][]object.InodeID{}
	for _, e := range page.Entries {
		if id := e.Attr.ID; !e.Attr.IsDir() {
			files[id.Partition()] = append(files[id.Partition()], id)
		}
	}
	granted := make([]*Page, len(parts))
	var g errgroup.Group
	g.SetLimit(namespace.MaxFragments)
	for i, n := range parts {
		one := Request{Holder: req.Holder, Client: req.Client, Seq: req.Seq, Scope: req.Scope, Dir: n.ID, TakesLinks: req.TakesLinks, Ahead: req.Ahead,
			Part: &PartRequest{Change: n.Change, NameChanges: n.NameChanges, Files: files[n.ID.Partition()]}}
		delete(files, n.ID.Partition())
		g.Go(func() (err error) {
			if granted[i], err = svc.Delegate(ctx, one); err != nil {
				granted[i] = &Page{}
			}
			return nil
		})
	}
	_ = g.Wait()
	return granted
}

// grantPart serves a PartRequest, in the window w if that is not nil. The entries have no names.
func (svc *Service) grantPart(ctx context.Context, req *Request, w *window, claims *txn.Claims, arrived time.Time) (*Page, error) {
	page, state, grantable := &Page{}, svc.Cluster.State(), false
	files := entriesOf(req.Part.Files)
	err := svc.Coord.InView(ctx, req.Dir.Partition(), func(v *namespace.View) (err error) {
		if page.Dir, err = v.Inode(req.Dir); err != nil || w == nil {
			return err
		}
		claim, err := v.Claim(req.Dir)
		if err != nil {
			return err
		}
		w.claimed = claim.Index != 0
		marks, err := v.Marks()
		if err != nil {
			return err
		}
		// While its bucket is marked, the parts may have different labels, and take no queued create.
		grantable = page.Dir.Change == req.Part.Change && page.Dir.NameChanges == req.Part.NameChanges && marks.Trusts(page.Dir)
		return cmp.Or(v.FillAttrs(files), svc.Coord.NoteClaims(ctx, claims, v))
	})
	if err != nil || !grantable || claims.Any() {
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
