package recount

import (
	"cmp"
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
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
	p.Waiting, done = false, true
	for _, slice := range suspects.slices(p.Next, svc.rows()) {
		if !svc.Coord.LeadsControl() {
			return false, nil
		}
		raised, left, err := svc.repair(ctx, slice)
		if p.Raised += raised; err == nil && done && left == 0 {
			p.Next = slice[len(slice)-1] + 1
		}
		if err != nil && raised == 0 {
			return false, err
		}
		if saveErr := svc.saveProgress(ctx, *p); err != nil || saveErr != nil {
			return false, cmp.Or(err, saveErr)
		}
		done = done && left == 0
	}
	if done {
		return true, nil
	}
	svc.Log.Error("the recovery has left counts that can be raised only with the formats of this release, and nothing is " +
		"reclaimed until then: run 'bucketdb cluster upgrade finish'")
	p.Waiting = true
	return false, svc.saveProgress(ctx, *p)
}

// repair raises the counts in some buckets. It returns how many it has raised, and how many need the
// upgrade to be finished.
func (svc *Service) repair(ctx context.Context, slice []int) (raised int64, left int, _ error) {
	for again := true; again; {
		exact := svc.Cluster.Uses(formats.Recounts) // before the cut, so that underflows after it are noted
		found, err := svc.measure(ctx, slice)
		if err != nil {
			return raised, 0, err
		}
		again, left = false, 0
		for id, d := range found { // a failure in one partition need not delay the others
			var n int64
			var raiseErr error
			if exact {
				n, raiseErr = svc.raise(ctx, object.PartitionID(id), d)
			} else {
				n, raiseErr = svc.addLinks(ctx, d)
				again, left = again || n > 0, left+len(d.chunks)+len(d.links)-int(n)
			}
			raised, err = raised+n, cmp.Or(err, raiseErr)
		}
		if err != nil {
			return raised, 0, err
		}
	}
	return raised, left, nil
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

// addLinks adds one link to each file that the entries of the previous release can give one. Their
// results do not prove that it was added, so the caller must measure again.
func (svc *Service) addLinks(ctx context.Context, d deficits) (added int64, _ error) {
	for _, file := range d.links {
		refused, err := svc.addLink(ctx, file, d.counts[file.Inode])
		if err != nil {
			return added, err
		}
		if !refused {
			added++
		}
	}
	return added, nil
}

// addLink adds one link to a file that still has the count at which its deficit was measured.
func (svc *Service) addLink(ctx context.Context, d namespace.LinkDeficit, count uint32) (refused bool, _ error) {
	file, err := svc.Coord.GetAttr(ctx, d.Inode)
	switch {
	case err != nil:
		return false, err
	case file.Nlink != count:
		return false, object.Errorf(object.KindPrecondition, "the links of inode %s have changed since they were counted", d.Inode)
	}
	id := d.Inode.Partition()
	r, err := svc.Coord.Apply(ctx, id, &namespace.Command{
		Seen: &namespace.Seen{Inode: file.ID, Change: file.Change, Ctime: -1}, // no ctime, so Change must match
		Prepare: &namespace.Prepare{Decider: id,
			Halves: []namespace.Half{{Raise: &namespace.Raise{Inode: file.ID, Bucket: d.BucketFor(file)}}}},
	})
	if err == nil {
		_, err = svc.Coord.Apply(ctx, id, &namespace.Command{Finish: &namespace.Finish{Tx: r.Tx, Committed: true}})
		return false, err
	}
	switch object.KindOf(err) {
	case object.KindStale, object.KindReadOnly, object.KindTooManyLinks:
		return true, nil
	}
	return false, err
}
