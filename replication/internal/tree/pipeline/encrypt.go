package pipeline

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// unencryptedArrivals returns the files that a rename or a link by key has to encrypt for their new bucket.
// A mount's call must not take that long, so it is refused in the way that makes mv copy.
func (p *Pipeline) unencryptedArrivals(ctx context.Context, s *Step) (files []object.InodeID, _ error) {
	if s.Link == nil && s.Rename == nil {
		return nil, nil
	}
	if err := p.Coord.ConfirmSettingsIn(ctx, s.spot().Dir.Partition()); err != nil || !p.Cluster.State().Encrypts(0) {
		return nil, err
	}
	names := s.transitions("")
	for i, t := range names {
		if t.arrival != moved && t.arrival != linked {
			continue
		}
		from := t.incoming.ID
		if t.arrival == moved {
			from = names[1-i].at.Dir
		}
		plain, err := p.entersUnencrypted(ctx, t.incoming.ID, from, t.at.Dir)
		switch {
		case err != nil || plain == nil:
		case s.Location == nil:
			err = object.Errorf(object.KindCrossDevice, "the bucket encrypts its data, and this is not encrypted: copy it")
		case !plain.IsDir(): // package rewrite encrypts a tree after its rename
			files = append(files, plain.ID)
		}
		if types.IgnoreStale(err) != nil { // the commit reports what is gone
			return nil, err
		}
	}
	return files, nil
}

// entersUnencrypted returns an inode that comes into an encrypted bucket and may have unencrypted data, or
// else nil. to is its new directory, and from its old one or itself.
func (p *Pipeline) entersUnencrypted(ctx context.Context, id, from, to object.InodeID) (*object.Inode, error) {
	if from == to {
		return nil, nil
	}
	state := p.Cluster.State()
	dir, err := p.Coord.GetAttr(ctx, to)
	if err != nil || dir.Home() == 0 || !state.Encrypts(dir.Home()) {
		return nil, err
	}
	source, err := p.Coord.GetAttr(ctx, from)
	if err != nil || source.Home() == 0 || source.IsIn(dir.Home()) {
		return nil, err
	}
	n, err := p.Coord.GetAttr(ctx, id)
	if err != nil || !content.IsUnencrypted(n) && (!n.IsDir() || id == from || state.Encrypts(source.Home())) {
		return nil, err
	}
	return n, nil
}

// encryptArrivals encrypts the files of a step that has been planned, unless its entry would refuse it.
// The step then has to be planned again.
func (p *Pipeline) encryptArrivals(ctx context.Context, mut txn.Mutation, s *Step, files []object.InodeID) error {
	l, state := s.Location, p.Cluster.State()
	if state.IsReadOnly(l.Bucket) || s.Rename != nil && state.IsReadOnly(s.Rename.Source.Bucket) {
		return object.Errorf(object.KindReadOnly, "the bucket is the read-only side of a mirror: \"bucketdb mirror promote\" makes it writable")
	}
	if s.Link != nil || s.Move.NoReplace {
		if _, named, err := p.Paths.FileAt(ctx, l); err != nil || named != 0 {
			return cmp.Or[error](err, object.Errorf(object.KindExists, "the destination already exists"))
		}
	}
	for _, id := range files {
		if err := p.Content.EncryptFile(ctx, txn.Mutation{Within: mut.Within}, id); types.IgnoreStale(err) != nil {
			return err
		}
	}
	return versions.ErrChanged()
}

// encryptDraft encrypts a draft whose file has been encrypted since it began.
func (p *Pipeline) encryptDraft(ctx context.Context, c *namespace.Publish) error {
	file, err := p.Coord.GetAttr(ctx, c.Inode)
	if err != nil || file.SSE == nil {
		return err
	}
	draft, err := p.Coord.GetAttr(ctx, c.Draft)
	if err != nil || draft.SSE != nil || draft.DraftOf != file.ID {
		return err
	}
	return p.Content.EncryptFile(ctx, txn.Mutation{}, c.Draft)
}
