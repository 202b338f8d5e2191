package mirror

import (
	"context"
	"encoding/json"
	"reflect"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// attrNote is the setting of a bucket's root that has its note.
const attrNote = namespace.SettingsXattr + "mirror"

// note is what a target remembers beside its record.
type note struct {
	// Demoted has each partition's log index from when the bucket last stopped being a source.
	Demoted []uint64 `json:"demoted_at,omitempty"`
	// Sent says that the other site had got all its history by then, and Versioned that versioning was enabled,
	// as it therefore is there.
	Sent      bool `json:"sent,omitempty"`
	Versioned bool `json:"versioned,omitempty"`
	// Restored is the latest modification time among the files from before that which a rollback has
	// restored, as other inodes.
	Restored int64 `json:"restored,omitempty"`
	// Bytes and Inodes are the usage at the start of the latest transfer, where it exceeded the quota.
	Bytes  int64 `json:"bytes,omitempty"`
	Inodes int64 `json:"inodes,omitempty"`
}

func (svc *Service) readNote(ctx context.Context, m *record) (n note, _ error) {
	root, err := svc.Coord.GetAttr(ctx, m.Bucket)
	if err != nil || root.Xattrs[attrNote] == nil {
		return n, err
	}
	if err := json.Unmarshal(root.Xattrs[attrNote], &n); err != nil {
		return n, object.Errorf(object.KindCorrupt, "the attribute %s of bucket %s is damaged: remove it: %v", attrNote, m.Name, err)
	}
	return n, nil
}

// updateNote stores a change of a bucket's note, if it is one.
func (svc *Service) updateNote(ctx context.Context, m *record, change func(*note)) error {
	old, err := svc.readNote(ctx, m)
	next := old
	if change(&next); err != nil || reflect.DeepEqual(next, old) {
		return err
	}
	value, err := json.Marshal(next)
	if err != nil {
		return err
	}
	return svc.setSetting(ctx, m, attrNote, value)
}

// setSetting sets an attribute of a bucket's root that its fence lets pass, or with an empty value removes it.
func (svc *Service) setSetting(ctx context.Context, m *record, name string, value []byte) error {
	_, err := svc.Coord.Idempotent(ctx, txn.Mutation{}, func(mut txn.Mutation) (*namespace.Result, error) {
		return svc.Coord.Commit(ctx, mut, m.Bucket.Partition(), &namespace.Command{SetXattr: &namespace.SetXattr{Inode: m.Bucket, Name: name, Value: value, Remove: len(value) == 0}})
	})
	if object.IsKind(err, object.KindNoAttr) {
		return nil
	}
	return err
}
