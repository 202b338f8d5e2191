package snapshots

import (
	"context"
	"errors"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// enrollBatch bounds the inodes of one entry, which rewrites and preserves each of them. An inode
// may have object.MaxXattrTotal bytes of attributes.
const enrollBatch = 4

// surveyAll surveys a bucket's wide snapshots. The newest goes first, because it can be the base of
// the next.
func (svc *Service) surveyAll(ctx context.Context, root object.InodeID) error {
	list, _, err := svc.records(ctx, root)
	for _, rec := range slices.Backward(list) {
		if rec.Wide {
			err = errors.Join(err, svc.survey(ctx, root, rec))
		}
	}
	return err
}

// survey walks a wide snapshot, and enrolls its foreign inodes. After that its cuts can be narrowed.
func (svc *Service) survey(ctx context.Context, root object.InodeID, rec namespace.SnapshotRec) error {
	s := &surveyor{Tree: &Tree{svc, describe("", root, rec)}}
	if err := s.walk(ctx, root); err != nil {
		return types.IgnoreStale(err) // the snapshot was deleted
	}
	rec.Mixed = s.mixed
	_, err := svc.Coord.Apply(ctx, object.Control, &namespace.Command{Catalog: &namespace.CatalogOp{Bucket: root, Surveyed: &rec}})
	return err
}

type surveyor struct {
	*Tree
	mixed bool // it has found a foreign directory
}

func (s *surveyor) walk(ctx context.Context, dir object.InodeID) error {
	for from := ""; ; {
		foreign := map[object.PartitionID][]object.InodeID{}
		list, err := s.allEntries(ctx, dir, from, walkPage(), func(n *object.Inode) {
			foreign[n.ID.Partition()] = append(foreign[n.ID.Partition()], n.ID)
			s.mixed = s.mixed || n.IsDir()
		})
		if err != nil {
			return err
		}
		for id, inodes := range foreign {
			for batch := range slices.Chunk(inodes, enrollBatch) {
				if _, err := s.svc.changeCut(ctx, id, namespace.CutOp{Snapshot: s.ref(), Enroll: batch}); err != nil {
					return err
				}
			}
		}
		for _, e := range list {
			if e.Type != object.TypeDirectory {
				continue
			}
			if err := s.walk(ctx, e.Inode); err != nil {
				return err
			}
		}
		if len(list) < walkPage() {
			return nil
		}
		from = listing.StoredName(list[walkPage()-1]) + "\x00"
	}
}
