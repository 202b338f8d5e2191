package snapshots

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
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
func (svc *Service) survey(ctx context.Context, root object.InodeID, rec namespace.SnapshotRec) (err error) {
	s := &surveyor{Tree: &Tree{svc: svc, info: describe("", root, rec)}}
	if s.cursor, err = svc.Cursors.Open(ctx, fmt.Sprintf("survey/%s/%d", root, rec.ID), &s.surveyPosition); err != nil {
		return err
	}
	if err = s.walk(ctx, root, 0); err == nil {
		rec.Mixed = s.Mixed
		_, err = svc.Coord.Apply(ctx, object.Control, &namespace.Command{Catalog: &namespace.CatalogOp{Bucket: root, Surveyed: &rec}})
	} else {
		err = types.IgnoreStale(err) // the snapshot was deleted
	}
	if err == nil {
		s.cursor.Drop(ctx)
	}
	return err
}

type surveyor struct {
	*Tree
	surveyPosition
	cursor *cursors.Cursor
}

// surveyPosition is how far a survey has come. The tree never changes, so it is exact.
type surveyPosition struct {
	// Path has the stored names of the directories that lead to the one being read, and then the name
	// at which that goes on. Everything before them is enrolled.
	Path [][]byte `cbor:"1,keyasint"`
	// Mixed means that the survey has found a foreign directory.
	Mixed bool `cbor:"2,keyasint"`
}

// walk surveys the directory at a depth. It begins where Path says, if that is so long.
func (s *surveyor) walk(ctx context.Context, dir object.InodeID, depth int) error {
	if len(s.Path) == depth {
		s.Path = append(s.Path, nil)
	}
	for {
		from := string(s.Path[depth])
		foreign := map[object.PartitionID][]object.InodeID{}
		list, err := s.allEntries(ctx, dir, from, walkPage(), func(n *object.Inode) {
			foreign[n.ID.Partition()] = append(foreign[n.ID.Partition()], n.ID)
			s.Mixed = s.Mixed || n.IsDir()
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
			if name := listing.StoredName(e); name != string(s.Path[depth]) { // else the survey resumes in it
				s.Path = append(s.Path[:depth], []byte(name))
			}
			s.cursor.Save(ctx, s.surveyPosition)
			if err := s.walk(ctx, e.Inode, depth+1); err != nil {
				return err
			}
		}
		if len(list) < walkPage() {
			return nil
		}
		s.Path = append(s.Path[:depth], []byte(listing.StoredName(list[walkPage()-1])+"\x00"))
		s.cursor.Save(ctx, s.surveyPosition)
	}
}
