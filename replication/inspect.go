package replication

import (
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/replication/internal/testhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// stores implements inject.Stores.
type stores struct{ node *Node }

func (s stores) CountChunks(ctx context.Context) (count int, err error) {
	owners, err := s.node.chunks.Partitions()
	for _, p := range owners {
		err = errors.Join(err, s.node.chunks.Each(ctx, p, object.ChunkID{}, func(object.ChunkID) error {
			count++
			return nil
		}))
	}
	return count, err
}

func (s stores) EachKey(visit func(control bool, key []byte)) (err error) {
	for _, p := range s.node.coord.Partitions() {
		if p.Local() == nil {
			continue
		}
		records := s.node.meta.Partition(p.ID).View()
		err = errors.Join(err, records.Ascend(nil, nil, func(key, _ []byte) (bool, error) {
			visit(p.ID == object.Control, key)
			return true, nil
		}), records.Close())
	}
	return err
}

func (s stores) WatchProposals(see func(entry []byte)) { s.node.coord.Hooks.Watch.Store(&see) }

func (n *Node) parts() testhook.Parts {
	return testhook.Parts{
		Dir: n.dir, Secrets: n.secrets, Meta: n.meta.Current(), Stores: n.meta, WAL: n.wal,
		DiskSet: n.diskSet, DiskMonitor: n.disks, Host: n.host, Admission: n.admission,
		Cluster: n.cluster, Book: n.book, Steward: n.steward, Peers: n.peers,
		Admin: n.admin, Upgrade: n.upgrade, Growth: n.growth, PeerAddress: n.peerAddress,
		Coord: n.coord, Cursors: n.cursors, Paths: n.paths, Dentries: n.dentries, Versions: n.versions,
		Pipeline: n.pipeline, Rename: n.rename, Objects: n.objects, Multipart: n.multipart,
		Files: n.files, Splitter: n.splitter,
		Chunks: n.chunks, Copies: n.copies, Content: n.content, Repair: n.repair,
		Rewriter: n.rewriter, Orphans: n.orphans, GC: n.gc, Vacuum: n.vacuum,
		Delegations: n.delegations, Locks: n.locks, Events: n.events,
		Buckets: n.buckets, Quota: n.quota, Labels: n.labels, Outbox: n.outbox,
		Snapshots: n.snapshots, Checker: n.checker, Recount: n.recount,
		Adopting: &n.adopting, Closing: &n.closing,
		AwaitState: n.awaitState, Describe: n.describe, MutationOf: mutationOf, UsesLeases: n.usesLeases,
	}
}
