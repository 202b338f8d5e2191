package recount

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// deficits are the counts of one partition that are too low.
type deficits struct {
	since  uint64 // as in namespace.RaiseCounts
	links  []namespace.LinkDeficit
	chunks []namespace.ChunkDeficit
}

type inodeRow struct {
	isFile     bool // and exists
	count      uint32
	references int
	in         object.InodeID
}

type chunkRow struct {
	ref        *namespace.ChunkRef // nil if neither a record nor an extent describes it
	count      uint32
	references int
}

// measure returns each partition's deficits in some buckets.
func (svc *Service) measure(ctx context.Context, slice []int) ([]deficits, error) {
	c, err := svc.takeCut(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	t := &table{wanted: setOf(slice), inodes: map[object.InodeID]*inodeRow{}, chunks: map[object.ChunkID]*chunkRow{}}
	if err := c.takeCensus(ctx, t.census()); err != nil {
		return nil, err
	}
	found := make([]deficits, len(c.views))
	for id := range found {
		found[id] = deficits{since: c.changed[id]}
	}
	for id, row := range t.inodes { // a name whose inode was lost leaves nothing to raise
		if lack := row.references - int(row.count); lack > 0 && row.isFile {
			d := &found[id.Partition()]
			d.links = append(d.links, namespace.LinkDeficit{Inode: id, Links: uint32(lack), In: row.in})
		}
	}
	for id, row := range t.chunks {
		if lack := row.references - int(row.count); lack > 0 && row.ref != nil && int(id.Owner) < len(found) {
			d := &found[id.Owner]
			d.chunks = append(d.chunks, namespace.ChunkDeficit{Chunk: *row.ref, Refs: uint32(lack)})
		}
	}
	return found, nil
}

// table has a row for each ID in the wanted buckets.
type table struct {
	wanted []bool
	inodes map[object.InodeID]*inodeRow
	chunks map[object.ChunkID]*chunkRow
}

// setOf tells of each bucket whether it is in a slice.
func setOf(slice []int) []bool {
	wanted := make([]bool, buckets)
	for _, bucket := range slice {
		wanted[bucket] = true
	}
	return wanted
}

// rowOf returns the row of an ID, or nil if its bucket is not wanted.
func rowOf[ID comparable, Row any](rows map[ID]*Row, id ID, wanted bool) *Row {
	if !wanted {
		return nil
	}
	if rows[id] == nil {
		rows[id] = new(Row)
	}
	return rows[id]
}

func (t *table) inode(id object.InodeID) *inodeRow {
	return rowOf(t.inodes, id, t.wanted[bucketOfInode(id)])
}

func (t *table) chunk(id object.ChunkID) *chunkRow {
	return rowOf(t.chunks, id, t.wanted[bucketOfChunk(id)])
}

func (t *table) census() namespace.Census {
	return namespace.Census{
		Inode: func(id object.InodeID, links uint32, isDir bool) {
			if row := t.inode(id); row != nil {
				row.isFile, row.count = !isDir, links
			}
		},
		Link: func(id object.InodeID, n int, in object.InodeID) {
			if row := t.inode(id); row != nil {
				row.references, row.in = row.references+n, max(row.in, in)
			}
		},
		Chunk: func(c namespace.ChunkRef, refs uint32) {
			if row := t.chunk(c.ID); row != nil {
				row.ref, row.count = &c, refs
			}
		},
		Reference: func(id object.ChunkID, n int) {
			if row := t.chunk(id); row != nil {
				row.references += n
			}
		},
		Extent: func(c namespace.ChunkRef) {
			if row := t.chunk(c.ID); row != nil && row.ref == nil {
				row.ref = &c
			}
		},
	}
}
