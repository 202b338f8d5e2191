package check

import (
	"context"
	"fmt"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file finds the files that lost chunks belong to.

const (
	// maxLost bounds the lost chunks whose files are looked for.
	maxLost = 1 << 15
	// damagePage is how many records one view reads.
	damagePage = 4096
)

// addLost records a chunk of which too few copies or shards are left to read it.
func (c *checker) addLost(id object.ChunkID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.lost) < maxLost {
		c.lost[id] = true
	}
}

// findDamaged returns the names of up to MaxProblems files that have data in the lost chunks.
func (svc *Service) findDamaged(ctx context.Context, lost map[object.ChunkID]bool) (names []string, _ error) {
	for id := range svc.Coord.PartitionIDs(object.Control) {
		if len(lost) == 0 || len(names) >= MaxProblems {
			break
		}
		files, err := svc.filesUsing(ctx, id, lost)
		if err != nil {
			return names, fmt.Errorf("partition %d: %w", id, err)
		}
		for _, file := range files[:min(len(files), MaxProblems-len(names))] {
			names = append(names, svc.DescribeFile(ctx, file))
		}
	}
	slices.Sort(names)
	return names, nil
}

func (svc *Service) filesUsing(ctx context.Context, id object.PartitionID, chunks map[object.ChunkID]bool) (files []object.InodeID, err error) {
	inView := func(read func(*namespace.View)) {
		var v *namespace.View
		if v, err = svc.Coord.ScanView(ctx, id); err == nil {
			defer v.Close()
			read(v)
		}
	}
	contents := map[object.ContentID]bool{}
	for cursor, more := []byte(nil), true; more && len(contents) < maxLost; more = cursor != nil && err == nil {
		inView(func(v *namespace.View) {
			cursor, err = v.EachChunkUse(cursor, damagePage, func(content object.ContentID, chunk object.ChunkID) {
				if chunks[chunk] {
					contents[content] = true
				}
			})
		})
	}
	for next, more := object.InodeID(0), true; more && err == nil && len(files) < len(contents); more = next != 0 {
		inView(func(v *namespace.View) {
			next, err = v.EachFileContent(next, damagePage, func(file object.InodeID, content object.ContentID) {
				if contents[content] {
					files = append(files, file)
				}
			})
		})
	}
	return files, err
}
