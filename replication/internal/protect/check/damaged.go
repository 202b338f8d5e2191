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
	if len(c.Lost) < maxLost {
		c.Lost[id] = true
	}
}

// findDamaged adds to the report the names of up to MaxProblems files that have data in the lost chunks.
func (svc *Service) findDamaged(ctx context.Context, c *checker) error {
	r := &c.Report
	for _, id := range c.remaining() {
		if len(c.Lost) == 0 || len(r.Damaged) >= MaxProblems {
			break
		}
		files, err := svc.filesUsing(ctx, id, c.Lost)
		if err != nil { // the findings still stand
			r.Damaged = append(r.Damaged, fmt.Sprintf("and perhaps others: partition %d: %v", id, err))
			return ctx.Err()
		}
		for _, file := range files[:min(len(files), MaxProblems-len(r.Damaged))] {
			r.Damaged = append(r.Damaged, svc.DescribeFile(ctx, file))
		}
		if err := ctx.Err(); err != nil { // the names may be incomplete
			return err
		}
		c.step(func() { c.Done[id] = true })
	}
	slices.Sort(r.Damaged)
	return nil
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
