package queued

import (
	"bytes"
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file applies a step as its own request would be, which works in every setting. The mutation carries the
// step's time and conditions to the entries. A create and a reservation always fit a run.

// applyAlone applies one step, and returns the result that is stored for its token.
func (svc *Service) applyAlone(ctx context.Context, mut txn.Mutation, s *Step) (*namespace.Result, error) {
	alone := mut
	alone.Call = svc.call(s)
	if s.Op == OpRename || s.Op == OpUnlink { // the partition of their files may take no part
		if err := svc.checkUntouched(ctx, alone.Call.Untouched...); err != nil {
			return nil, err
		}
	}
	if err := svc.request(ctx, alone, s); err != nil {
		return nil, err
	}
	lookup := mut
	lookup.Token.Retry = true
	res, err := svc.Coord.StoredResult(ctx, lookup)
	if res != nil || err != nil {
		if res != nil && res.Run != nil && res.Run.Steps == 1 {
			res.Recalled = false // whichever attempt has stored it, no step is skipped
		}
		return res, err
	}
	// It has made no entry with the token. Without a result, a retry would begin a run here, and repeat later steps.
	pass := pipeline.Step{Step: namespace.Step{Pass: &namespace.Pass{}, Call: &namespace.Call{}}, Like: s.home()}
	return svc.Pipeline.RunLogged(ctx, mut, []pipeline.Step{pass}, false)
}

func (svc *Service) checkUntouched(ctx context.Context, conditions ...namespace.Untouched) error {
	for _, c := range conditions {
		err := svc.Coord.InView(ctx, c.Inode.Partition(), func(v *namespace.View) error { return v.CheckUntouched(c, svc.Coord.Author(ctx)) })
		if err != nil {
			return err
		}
	}
	return nil
}

// request calls the service that the step's own request would.
func (svc *Service) request(ctx context.Context, mut txn.Mutation, s *Step) (err error) {
	at, named := object.Spot{Dir: s.Dir, Name: s.Name}, namespace.Named{Dir: s.Dir, Name: s.Name, Inode: s.Inode}
	switch {
	case s.Op == OpWrite && len(s.Ranges) > 1:
		_, _, err = svc.Files.WriteRanges(ctx, mut, s.Inode, s.Ranges, bytes.NewReader(s.Content), s.Attr)
	case s.Op == OpWrite && len(s.Ranges) == 1:
		_, _, err = svc.Files.Write(ctx, mut, s.Inode, s.Ranges[0].Offset, bytes.NewReader(s.Content), s.writeOptions())
	case s.Op == OpWrite, s.Op == OpSetAttr:
		_, err = svc.Files.SetAttr(ctx, mut, s.Inode, s.Attr)
	case s.Op == OpCopy:
		err = svc.copyRange(ctx, mut, s)
	case s.Op == OpSetXattr:
		err = svc.Files.SetXattr(ctx, mut, s.Inode, s.Name, s.Value, false, false)
	case s.Op == OpRemoveXattr:
		err = svc.Files.RemoveXattr(ctx, mut, s.Inode, s.Name)
	case s.Op == OpRevise:
		err = types.IgnoreStale(svc.Files.SnapshotQueued(ctx, s.Inode, s.Dir, s.Name))
	case s.Op == OpLink:
		_, err = svc.Files.Link(ctx, mut, s.Inode, s.Dir, s.Name)
	case s.Op == OpRename:
		err = svc.Rename.RenameLogged(ctx, mut, named, object.Spot{Dir: s.NewDir, Name: s.NewName}, s.Over)
	case s.Op == OpUnlink:
		_, err = svc.Pipeline.Do(ctx, mut, pipeline.Step{Step: namespace.Step{Named: &named, Unlink: &namespace.Unlink{Dir: s.Dir, Name: s.Name, Mount: true}}})
	case s.Op == OpRmdir:
		_, err = svc.Pipeline.Do(ctx, mut, pipeline.Step{RemoveDir: &pipeline.RemoveDir{At: at, Inode: s.Inode}})
	default:
		err = object.Errorf(object.KindUnavailable, "the directory is changing: try again")
	}
	return err
}

func (s *Step) writeOptions() types.WriteOptions {
	return types.WriteOptions{Size: s.Ranges[0].Length, Append: s.Append, Truncate: s.Truncate, Attr: s.Attr}
}

// copyRange applies a copy. The reader pins the source, so a condition that holds afterwards holds for all it reads.
func (svc *Service) copyRange(ctx context.Context, mut txn.Mutation, s *Step) error {
	source, err := svc.Content.OpenInode(ctx, s.Source)
	if err != nil {
		return err
	}
	defer source.Close()
	if err := svc.checkUntouched(ctx, s.sourceUntouched()); err != nil {
		return err
	}
	o := s.writeOptions()
	if n := source.Inode(); n.Type != object.TypeRegular || s.SourceOffset+o.Size > n.Size {
		return object.Errorf(object.KindConflict, "the source of the copy lacks its range")
	}
	return svc.Files.CopyWhole(ctx, mut, source, s.SourceOffset, s.Inode, s.Ranges[0].Offset, o)
}
