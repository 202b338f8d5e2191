package pipeline

import (
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DetachVersion puts a copy in the place of a noncurrent version that is a link, so that a program which
// still has the file open can change it. The file then has no name, as in a bucket without versions. It
// returns nil after a conflict too: the change that was refused will find out.
func (p *Pipeline) DetachVersion(ctx context.Context, version namespace.Named) error {
	err := p.detach(txn.ForHolder(ctx), version) // a recall would wait for that change
	if errors.Is(err, txn.ErrAgain) {
		return nil
	}
	return types.IgnoreStale(err)
}

func (p *Pipeline) detach(ctx context.Context, version namespace.Named) error {
	file, err := p.Coord.GetAttr(ctx, version.Inode)
	if err != nil {
		return err
	}
	e, _, err := p.Paths.WithVersions().Entries(ctx, version.Dir, version.Name)
	if types.IgnoreStale(err) != nil {
		return err
	}
	dir := p.Coord.FragmentOf(version.Dir, version.Name)
	save := &namespace.SaveFile{Inode: file.ID, Btime: file.Btime, Label: file.Bucket, Detach: true, Name: object.Spot{Dir: version.Dir, Name: version.Name}}
	decision := &namespace.Decide{DropRefs: &namespace.DropRefs{}} // a no-op, for a version that was restored, or lost in a recovery
	if e != nil && e.Inode == file.ID {
		parent, err := p.Coord.GetAttr(ctx, dir)
		if err != nil {
			return err
		}
		copies := &participants{attempt: &attempt{Pipeline: p}}
		defer copies.unstage()
		save.Bucket = parent.Home()
		if err := copies.prepareCopy(ctx, save, !file.Content.IsZero(), map[object.PartitionID]object.InodeID{}); err != nil {
			return err
		}
		decision = &namespace.Decide{PutDentry: &namespace.PutDentry{Dir: dir, Name: version.Name, Inode: save.As, Type: file.Type,
			Replace: file.ID, From: save.Bucket, Counted: save.Bucket}}
	}
	unchanged := func(ctx context.Context, _ namespace.TxID) error { // the file may have been saved there again
		now, _, err := p.Paths.WithVersions().Entries(ctx, version.Dir, version.Name)
		if now != nil && now.Inode == file.ID && save.As == 0 {
			return errVersionsChanged()
		}
		return types.IgnoreStale(err)
	}
	_, err = p.Coord.Transact(ctx, txn.Mutation{InVersions: true}, txn.Transaction{
		Operations:   []txn.Operation{{Partition: file.ID.Partition(), Do: namespace.Half{SaveFile: save}}},
		Decider:      dir.Partition(),
		BeforeDecide: unchanged,
		Decide:       func([]*namespace.Result) *namespace.Decide { return decision },
	})
	return err
}
