package backup

import (
	"context"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file keeps the content of encrypted files out of a directory that has no key.

const plaintextAdvice = ", and this backup is not encrypted: start a new directory with --backup-key, or pass --without-encryption"

// The reasons for which a file is skipped.
const (
	encryptedMissing      = "it is encrypted in the cluster" + plaintextAdvice
	maybeEncryptedMissing = "it may be encrypted in the cluster" + plaintextAdvice
)

// refusesEncrypted reports whether the run skips the files that are encrypted in the cluster.
func (r *run) refusesEncrypted() bool { return r.dir.key == nil && !r.o.WithoutEncryption }

// withholdEncrypted makes an entry a missing one if the run must not save its content.
func (r *run) withholdEncrypted(e *Entry) {
	if n := e.Node.Inode; r.refusesEncrypted() && e.Encrypted && !e.Marker && n != nil && n.Size > 0 {
		e.Node, e.Pieces, e.Missing = api.Inode{}, nil, encryptedMissing
	}
}

// checkPlaintext fails if the run must not save the content that a job is about to read. Only the history
// shows encryption, so the key is looked up there unless the job was listed with this very content. A file
// that the history does not show counts as encrypted.
func (r *run) checkPlaintext(ctx context.Context, j *job, n *object.Inode) error {
	if !r.refusesEncrypted() || j.listed && n.Version == j.entry.Node.Version {
		return nil
	}
	o := api.HistoryOptions{Snapshot: r.head.Source, Prefix: string(j.entry.Path), Limit: 16} // the current file comes first
	page, err := r.client.History(ctx, r.bucket, o)
	if err != nil && !object.IsKind(err, object.KindPermission) {
		return err
	}
	for _, h := range page.Entries {
		switch {
		case h.Node.Inode == nil || h.Node.ID != n.ID:
		case h.Encrypted:
			return object.Errorf(object.KindPermission, "%s", encryptedMissing)
		default:
			return nil
		}
	}
	return object.Errorf(object.KindPermission, "%s", maybeEncryptedMissing)
}
