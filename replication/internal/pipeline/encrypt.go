package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// encryptArrivals keeps a rename or a link from bringing unencrypted data into an encrypted bucket. A
// request by key encrypts a file first. A mount's call must not take that long, so it is refused in the way
// that makes mv copy.
func (p *Pipeline) encryptArrivals(ctx context.Context, mut coord.Mutation, s *Step) error {
	if s.Link == nil && s.Rename == nil || !p.Cluster.Uses(formats.EncryptedArrivals) {
		return nil
	}
	if err := p.Coord.ConfirmSettingsIn(ctx, s.spot().Dir.Partition()); err != nil || !p.Cluster.State().Encrypts(0) {
		return err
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
		case !plain.IsDir(): // the cost of a rename must not depend on the size of its tree
			err = p.encryptFile(ctx, coord.Mutation{Within: mut.Within}, plain.ID)
		}
		if types.IgnoreStale(err) != nil { // the commit reports what is gone
			return err
		}
	}
	return nil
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
	if err != nil || !isUnencrypted(n) && (!n.IsDir() || id == from || state.Encrypts(source.Home())) {
		return nil, err
	}
	return n, nil
}

func isUnencrypted(n *object.Inode) bool { return n.Type == object.TypeRegular && n.SSE == nil }

func (p *Pipeline) encryptFile(ctx context.Context, mut coord.Mutation, id object.InodeID) error {
	c, err := p.Content.ClusterCipher()
	if err != nil {
		return err
	}
	file, err := p.Content.OpenInode(ctx, id)
	if err != nil {
		return err
	}
	defer file.Close()
	body, err := p.Content.Reencrypt(ctx, file, id, c)
	if err != nil {
		return err
	}
	op := &namespace.Encrypt{Inode: id, Version: file.Inode().Version, Body: body, SSE: c.SSE()}
	r, err := p.Coord.Commit(ctx, mut, id.Partition(), &namespace.Command{Encrypt: op})
	p.Content.FinishStaged(id.Partition(), body, r, err)
	return err
}
