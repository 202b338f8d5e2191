package buckets

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// endSettings removes the versioning and encryption of a deleted bucket, and marks its webhook as ended.
// That remains to deliver pending events.
func (svc *Service) endSettings(ctx context.Context, root object.InodeID) (failed error) {
	commit := func(op string, c control.Command) {
		failed = errors.Join(failed, svc.Coord.Administer(ctx, txn.Mutation{}, op, &c))
	}
	if svc.Cluster.Versioning(root) != nil {
		commit("drop versioning", control.Command{SetVersioning: &control.SetVersioning{Bucket: root, Forget: true}})
	}
	if svc.Cluster.Encrypts(root) {
		commit("drop encryption", control.Command{SetEncryption: &control.SetEncryption{Bucket: root, Off: true}})
	}
	if h := svc.Cluster.Webhook(root); h != nil && h.Ended == 0 {
		commit("end webhook", control.Command{SetWebhook: &control.SetWebhook{Bucket: root, Ended: true, Now: svc.Cluster.Now().UnixNano()}})
	}
	return failed
}

// EndLeftSettings ends the settings that deleted buckets have left, and releases their unused quotas.
func (svc *Service) EndLeftSettings(ctx context.Context) (failed error) {
	s := svc.Cluster.State()
	roots := rootsWithSettings(s)
	if len(roots) == 0 {
		return nil
	}
	all, err := svc.Paths.Buckets(ctx)
	if err != nil {
		return err
	}
	for _, b := range all {
		delete(roots, b.Root)
	}
	for _, root := range slices.Sorted(maps.Keys(roots)) {
		// A listing may also lack a bucket that was renamed meanwhile.
		if _, err = svc.Coord.GetAttr(ctx, root); object.IsKind(err, object.KindStale) {
			failed, err = errors.Join(failed, svc.endSettings(ctx, root)), nil
			if q, ok := s.Quota(root); ok {
				_, err = svc.releaseQuota(ctx, q)
			}
		}
		if err != nil {
			return errors.Join(failed, err)
		}
	}
	return failed
}

// rootsWithSettings returns the buckets that have a quota, or something for endSettings to end.
func rootsWithSettings(s *control.State) map[object.InodeID]bool {
	if s == nil {
		return nil
	}
	roots := map[object.InodeID]bool{}
	for _, q := range s.Quotas {
		roots[q.Bucket] = true
	}
	for _, v := range s.Versioned {
		roots[v.Bucket] = true
	}
	for _, e := range s.Encrypted {
		roots[e.Bucket] = true
	}
	for _, h := range s.Webhooks {
		if h.Ended == 0 {
			roots[h.Bucket] = true
		}
	}
	delete(roots, 0) // it says that clients may request encryption
	return roots
}
