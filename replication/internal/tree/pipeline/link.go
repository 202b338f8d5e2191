package pipeline

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// prepareLink keeps a new link from hiding a version that has its file's ID.
func (p *Pipeline) prepareLink(ctx context.Context, s *Step) (err error) {
	l := s.Location
	if l == nil {
		if l, err = p.Paths.LocateVersioned(ctx, s.Link.At.Dir, s.Link.At.Name); err != nil {
			return err
		}
	}
	if err := p.checkLinkRetention(ctx, s.Link.Inode, l); err != nil {
		return err
	}
	return p.Versions.PrepareLink(ctx, l, s.Link.Inode)
}

// checkLinkRetention refuses a link between buckets of which one has mount retention. A write through the
// other name would save no version there. to may be nil if its bucket is not versioned.
func (p *Pipeline) checkLinkRetention(ctx context.Context, id object.InodeID, to *paths.Location) error {
	if !p.hasMountRetention() {
		return nil
	}
	retains := func(bucket object.InodeID) bool {
		v := p.Cluster.Versioning(bucket)
		return v != nil && v.MountRetention
	}
	file, err := p.Coord.GetAttr(ctx, id)
	if err != nil || to != nil && file.IsIn(to.Bucket) {
		return types.IgnoreStale(err)
	}
	if to != nil && retains(to.Bucket) || slices.ContainsFunc(file.Labels(), retains) {
		return object.Errorf(object.KindCrossDevice, "a bucket with mount retention shares no file with another: copy it")
	}
	return nil
}
