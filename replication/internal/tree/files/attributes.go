package files

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxAccessed bounds the reads that one log entry records.
const maxAccessed = 1000

// Accessed sets the atime of each file whose atime is still the one that the reader saw. It changes
// nothing else, and skips deleted files.
func (svc *Service) Accessed(ctx context.Context, reads []types.Access) error {
	byPart := map[object.PartitionID][]namespace.Access{}
	for _, a := range reads {
		id := a.Inode.Partition()
		byPart[id] = append(byPart[id], namespace.Access{Inode: a.Inode, Was: a.Was, At: a.At})
	}
	for id, all := range byPart {
		if _, err := svc.Coord.Partition(id); err != nil {
			return err
		}
		for list := range slices.Chunk(all, maxAccessed) {
			if _, err := svc.Coord.Apply(ctx, id, &namespace.Command{Accessed: &namespace.Accessed{Reads: list}}); err != nil {
				return err
			}
		}
	}
	return nil
}

// SetAttr atomically changes attributes and size. It honors mut.UnderKey.
func (svc *Service) SetAttr(ctx context.Context, mut txn.Mutation, ino object.InodeID, a types.SetAttr) (*object.Inode, error) {
	if a.Size != nil {
		if err := svc.Encryption.RefuseCustomerKey(ctx, ino); err != nil {
			return nil, err
		}
	}
	return txn.InodeOf(svc.Pipeline.Do(ctx, mut, pipeline.Step{Change: &pipeline.Change{Inode: ino, SetAttr: setAttr(ino, a)}, Key: mut.UnderKey}))
}

func setAttr(ino object.InodeID, a types.SetAttr) *namespace.SetAttr {
	return &namespace.SetAttr{Inode: ino, Mode: a.Mode, UID: a.UID, GID: a.GID, Size: a.Size, Atime: a.Atime, Mtime: a.Mtime,
		ContentType: a.ContentType, Meta: a.Meta, SetMeta: a.Meta != nil}
}

// SetXattr sets an extended attribute. create and replace mean XATTR_CREATE and XATTR_REPLACE.
func (svc *Service) SetXattr(
	ctx context.Context, mut txn.Mutation, ino object.InodeID, name string, value []byte, create, replace bool,
) error {
	return svc.changeXattr(ctx, mut, &namespace.SetXattr{Inode: ino, Name: name, Value: value, Create: create, Replace: replace})
}

// RemoveXattr removes an extended attribute, or returns KindNoAttr.
func (svc *Service) RemoveXattr(ctx context.Context, mut txn.Mutation, ino object.InodeID, name string) error {
	return svc.changeXattr(ctx, mut, &namespace.SetXattr{Inode: ino, Name: name, Remove: true})
}

func (svc *Service) changeXattr(ctx context.Context, mut txn.Mutation, c *namespace.SetXattr) error {
	if c.Name == "" || len(c.Name) > object.MaxName {
		return object.Errorf(object.KindInvalid, "an attribute name must have 1 to %d bytes", object.MaxName)
	}
	c.ACL = c.Name == object.XattrACL || c.Name == object.XattrDefaultACL
	_, err := svc.Pipeline.Do(ctx, mut, pipeline.Step{Change: &pipeline.Change{Inode: c.Inode, SetXattr: c}, Key: mut.UnderKey})
	return err
}

// SetObjectLock changes a file's retention, legal hold, or both. It returns KindPermission if the current
// object lock forbids the change.
func (svc *Service) SetObjectLock(
	ctx context.Context, mut txn.Mutation, ino object.InodeID, retain *object.Retention, hold *bool,
) error {
	lock := &namespace.SetAttr{Inode: ino, Retain: retain, LegalHold: hold, Bypass: mut.BypassGovernance}
	_, err := svc.Pipeline.Do(ctx, mut, pipeline.Step{Change: &pipeline.Change{Inode: ino, SetAttr: lock}})
	return err
}
