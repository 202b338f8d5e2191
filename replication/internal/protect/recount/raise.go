package recount

import (
	"cmp"
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An inode's record can be large, and is written again for each snapshot that has it.
const linksPerEntry, chunksPerEntry = 8, 256

// raiseCounts continues from p, which it updates and saves. It reports whether no count is too low.
func (svc *Service) raiseCounts(ctx context.Context, p *progress) (done bool, _ error) {
	suspects, err := svc.Survey(ctx)
	if err != nil {
		return false, err
	}
	for _, slice := range suspects.slices(p.Next, svc.rows()) {
		if !svc.Coord.LeadsControl() {
			return false, nil
		}
		raised, err := svc.repair(ctx, slice)
		if p.Raised += raised; err == nil {
			p.Next = slice[len(slice)-1] + 1
		}
		if err != nil && raised == 0 {
			return false, err
		}
		if saveErr := svc.saveProgress(ctx, *p); err != nil || saveErr != nil {
			return false, cmp.Or(err, saveErr)
		}
	}
	return true, nil
}

// repair raises the counts in some buckets, and returns how many it has raised.
func (svc *Service) repair(ctx context.Context, slice []int) (raised int64, _ error) {
	found, err := svc.measure(ctx, slice)
	for id, d := range found { // a failure in one partition need not delay the others
		n, raiseErr := svc.raise(ctx, object.PartitionID(id), d)
		raised, err = raised+n, cmp.Or(err, raiseErr)
	}
	return raised, err
}

func (svc *Service) raise(ctx context.Context, id object.PartitionID, d deficits) (raised int64, _ error) {
	var entries []*namespace.RaiseCounts
	for links := range slices.Chunk(d.links, linksPerEntry) {
		entries = append(entries, &namespace.RaiseCounts{Links: links})
	}
	for chunks := range slices.Chunk(d.chunks, chunksPerEntry) {
		entries = append(entries, &namespace.RaiseCounts{Chunks: chunks})
	}
	since := d.since
	for _, c := range entries {
		c.Since = since
		r, err := svc.Coord.Apply(ctx, id, &namespace.Command{RaiseCounts: c})
		if err != nil {
			return raised, err
		}
		since, raised = r.Index, raised+int64(len(c.Links)+len(c.Chunks))
	}
	return raised, nil
}
