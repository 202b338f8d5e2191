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
	if svc.Cluster.Webhook(root) != nil {
		commit("end webhook", control.Command{SetWebhook: &control.SetWebhook{Bucket: root, Ended: true, Now: svc.Cluster.Now().UnixNano()}})
	}
	return failed
}

// EndLeftSettings is endSettings for the buckets whose deletion a failure has interrupted.
func (svc *Service) EndLeftSettings(ctx context.Context) error {
	roots := rootsWithSettings(svc.Cluster.State())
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
			err = svc.endSettings(ctx, root)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// rootsWithSettings returns the buckets that have something for endSettings to end.
func rootsWithSettings(s *control.State) map[object.InodeID]bool {
	if s == nil {
		return nil
	}
	roots := map[object.InodeID]bool{}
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
