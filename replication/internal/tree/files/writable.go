package files

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CheckWritable returns the refusal that every change of a file's content would get, if there is one.
// It is for a client that is about to buffer writes. Only their entries decide.
func (svc *Service) CheckWritable(file *object.Inode) error {
	state := svc.Cluster.State()
	switch {
	case file.Type != object.TypeRegular:
	case state != nil && slices.ContainsFunc(file.Labels(), state.IsReadOnly):
		return object.Errorf(object.KindReadOnly, "the bucket is the read-only side of a mirror: \"bucketdb mirror promote\" makes it writable")
	case file.Retain.Holds(svc.Cluster.Earliest().UnixNano(), false):
		return object.Errorf(object.KindPermission, "the object is locked: it cannot be opened for writing until its retention and legal hold have ended")
	case file.SSE.Customer():
		return content.ErrCustomerKeyRequired()
	}
	return nil
}
