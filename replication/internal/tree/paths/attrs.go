package paths

import (
	"context"
	"slices"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The inodes of a page may be scattered over another partition than their names, as those from before a
// split are. A remote view would take a call for every few of them, so their leader reads them in one.

// maxRecordBytes is the most that one call returns. A page with more is read in a view.
const maxRecordBytes = 2 << 20

// fillAttrs reads the inodes that live in other partitions, and reports whether all still exist.
func (res *Resolver) fillAttrs(ctx context.Context, claims *txn.Claims, entries []object.DirEntry) (complete bool, _ error) {
	missing := map[object.PartitionID][]*object.DirEntry{}
	for i := range entries {
		if e := &entries[i]; e.Attr == nil {
			missing[e.Inode.Partition()] = append(missing[e.Inode.Partition()], e)
		}
	}
	var g errgroup.Group
	g.SetLimit(namespace.MaxFragments)
	for id, wanted := range missing {
		g.Go(func() error {
			some := make([]object.DirEntry, len(wanted))
			for i, e := range wanted {
				some[i].Inode = e.Inode
			}
			var err error
			if !res.fillFromLeader(ctx, id, some) {
				err = res.Coord.InView(ctx, id, func(v *namespace.View) error { return fillNoting(ctx, res.Coord, claims, v, some) })
			}
			for i, e := range wanted {
				e.Attr = some[i].Attr
			}
			return err
		})
	}
	err := g.Wait()
	return !slices.ContainsFunc(entries, func(e object.DirEntry) bool { return e.Attr == nil }), err
}

// fillNoting is View.FillAttrs, and notes the claims over those inodes.
func fillNoting(ctx context.Context, co *txn.Coordinator, claims *txn.Claims, v *namespace.View, entries []object.DirEntry) error {
	if err := v.FillAttrs(entries); err != nil {
		return err
	}
	return co.NoteClaims(ctx, claims, v)
}

// fillFromLeader reads inodes of a partition without a local replica. It reports false if a view has to.
func (res *Resolver) fillFromLeader(ctx context.Context, id object.PartitionID, entries []object.DirEntry) bool {
	if p, err := res.Coord.Partition(id); err != nil || p.Local() != nil {
		return false
	}
	leader, known := res.Coord.Access.Leader(id)
	if !known {
		res.findLeader(id)
		return false
	}
	ids := make([]object.InodeID, len(entries))
	for i, e := range entries {
		ids[i] = e.Inode
	}
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	records, err := member.Call[[][]byte](ctx, res.Cluster, leader, member.MethodInodes, ids)
	if err != nil {
		res.findLeader(id)
	}
	if err != nil || len(records) != len(entries) {
		return false
	}
	for i, record := range records {
		if len(record) == 0 {
			continue
		}
		if entries[i].Attr, err = namespace.DecodeInode(record); err != nil {
			return false // a view reports the damage
		}
	}
	return true
}

// serveInodes returns the records of inodes that are all in one partition.
func (res *Resolver) serveInodes(ctx context.Context, _ transport.Peer, b []byte) ([]byte, error) {
	var ids []object.InodeID
	if err := cbor.Unmarshal(b, &ids); err != nil || len(ids) == 0 {
		return nil, object.Errorf(object.KindInvalid, "a request for inodes is empty or cannot be decoded: %v", err)
	}
	p, err := res.Coord.Partition(ids[0].Partition())
	if err != nil {
		return nil, err
	}
	if p.Local() == nil {
		return nil, object.Errorf(object.KindUnavailable, "partition %d has left this node", p.ID)
	}
	var records [][]byte
	err = res.Coord.InView(ctx, p.ID, func(v *namespace.View) (err error) {
		records, err = v.InodeRecords(ids, maxRecordBytes)
		return err
	})
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(records)
}
